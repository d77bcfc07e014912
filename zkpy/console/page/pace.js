// Reads again what may have changed, without keeping the server busy.

/** The page aims to spend at most this share of the time on reading one thing again. */
const SHARE = 0.1;
/** A read may be slow only because it has waited for a leader.  The page must not stand still for a
 *  minute after that. */
const PAUSE_MAX_MS = 5000;

/** `now()` runs `read` at once.  `soon()` runs it after a pause of at least `leastMs`, and a longer
 *  one if the last run took long. */
export function paced(read, leastMs) {
  let [due, notBefore, running, wanted] = [null, 0, 0, false];
  async function now(...values) {
    clearTimeout(due);
    [due, wanted] = [null, false];
    const begun = Date.now();
    running++;
    try {
      await read(...values);
    } finally {
      running--;
      notBefore = Date.now() + Math.max(leastMs, Math.min((Date.now() - begun) / SHARE, PAUSE_MAX_MS));
      if (wanted) soon();
    }
  }
  function soon() {
    if (running) wanted = true;
    else due ??= setTimeout(now, notBefore - Date.now());
  }
  return { now, soon };
}
