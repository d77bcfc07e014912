// Charts of figures over time, drawn by uPlot.

import { clock, h } from "./dom.js";

const HEIGHT = 150;
/** A line is broken where the server took no sample for this many seconds. */
const GAP_S = 20;

/** A canvas needs a colour's value, which depends on the theme. */
function colourOf(name) {
  const probe = document.body.appendChild(h("span", { hidden: true }));
  probe.style.color = `var(--${name})`;
  const { color } = getComputedStyle(probe);
  probe.remove();
  return color;
}

/** `lines` are {column, name, colour}, and `format` writes a value with its unit.  With `sparse`,
 *  0 means that nothing was measured, and each sample is a dot, so that a lone one shows. */
export function chart(title, format, lines, sparse = false) {
  const home = h("div", { role: "img" });
  const axis = { stroke: colourOf("quiet"), grid: { stroke: colourOf("rule"), width: 1 }, ticks: { show: false }, font: "11px system-ui, sans-serif" };
  /** The legend has the value under the mouse, and otherwise the last one. */
  const legend = (plot, value, line, at) => {
    const chosen = at === null ? plot.data[line]?.at(-1) : value;
    return chosen == null ? "–" : format(chosen);
  };
  const time = (s, step) => clock(s * 1000).slice(-8, step < 60 ? undefined : -3);
  let span = [0, 1];
  const plot = new uPlot({
    width: 300, height: HEIGHT, padding: [8, 16, 0, 0],
    cursor: { y: false, drag: { x: false }, sync: { key: "charts" } },
    scales: { x: { range: () => span }, y: { range: (_, low, high) => [0, high > 0 ? high * 1.1 : 1] } },
    axes: [
      { ...axis, size: 24, space: 75, values: (_, ticks, __, ___, step) => ticks.map((s) => time(s, step)) },
      { ...axis, size: 62, space: 28, values: (_, ticks) => ticks.map(format) },
    ],
    series: [{}, ...lines.map(({ name, colour }) => ({ label: name, stroke: colourOf(colour), width: 1.6, value: legend, points: { show: sparse, size: 2.5, width: 0, fill: colourOf(colour) } }))],
  }, [[], ...lines.map(() => [])], home);
  const sizes = new ResizeObserver(() => home.clientWidth && plot.setSize({ width: home.clientWidth, height: HEIGHT }));
  sizes.observe(home);

  return {
    element: h("figure", {}, h("figcaption", {}, title), home),
    /** Draw the samples between two times, given in seconds. */
    draw(samples, from, to) {
      const rows = samples.filter((each) => each[0] >= from).flatMap((each, at, all) => (each[0] - all[at - 1]?.[0] > GAP_S ? [[each[0] - 1], each] : [each]));
      const values = ({ column }) => rows.map((each) => (sparse ? each[column] || null : (each[column] ?? null)));
      span = [from, to];
      plot.setData([rows.map((each) => each[0]), ...lines.map(values)]);
      home.ariaLabel = `${title}: ${lines.map((each) => `${each.name} ${format(rows.at(-1)?.[each.column] ?? 0)}`).join(", ")}`;
    },
    close() {
      sizes.disconnect();
      plot.destroy();
    },
  };
}
