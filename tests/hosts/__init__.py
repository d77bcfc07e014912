"""The manual's programs under real hosts: `scripts/test -e hosts`, which installs them."""
