"""Install Chromium, if it is missing and `scripts/test --install` has asked for that."""

from tests.console.browser import find_browser
from tests.debian import install

if __name__ == "__main__" and install("chromium", find_browser) is None:
    print("the console's browser tests are skipped without `apt-get install chromium`")
