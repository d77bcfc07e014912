// Reads again what may have changed, without keeping the server busy.

/** The page spends at most this share of the time on reading one thing again. */
const SHARE = 0.1;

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
      notBefore = Date.now() + Math.max(leastMs, (Date.now() - begun) / SHARE);
      if (wanted) soon();
    }
  }
  function soon() {
    if (running) wanted = true;
    else due ??= setTimeout(now, notBefore - Date.now());
  }
  return { now, soon };
}
