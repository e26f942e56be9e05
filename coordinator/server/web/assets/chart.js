// A line chart of the last minutes, drawn as SVG. Values are shown when the
// pointer is over it.

import { moment } from "/common.js";

const NS = "http://www.w3.org/2000/svg";
const WIDTH = 300;
const LEAST = 60_000; // milliseconds that the time axis spans at least
const GAP = 3500; // milliseconds between two points beyond which the line is broken
const HEIGHT = 100;

function svg(name, attributes) {
  const e = document.createElementNS(NS, name);
  for (const [k, v] of Object.entries(attributes)) e.setAttribute(k, v);
  return e;
}

function element(name, className, text) {
  const e = document.createElement(name);
  if (className) e.className = className;
  if (text !== undefined) e.textContent = text;
  return e;
}

// nice is the top of an axis for values up to v. It and its half are round numbers in their unit.
function nice(v, base) {
  const unit = base ** Math.max(0, Math.floor(Math.log(Math.max(v, 1)) / Math.log(base)));
  return unit * [2, 4, 6, 10, 20, 40, 60, 100, 200, 400, 600, base].find((top) => v / unit <= top * 1.000001);
}

const clock = (ms) => moment(ms).slice(11);

export class Chart {
  // lines are [{name, value(point)}], show writes a value with its unit. base is the ratio of two units.
  constructor(title, lines, show, base = 1000) {
    this.base = base;
    this.lines = lines;
    this.show = show;
    this.points = [];
    this.at = null; // index under the pointer
    this.root = element("figure", "chart");
    this.root.setAttribute("role", "img");
    this.root.setAttribute("aria-label", title);
    const head = element("h3", "", title);
    this.now = element("output");
    head.append(this.now);
    this.svg = svg("svg", { "aria-hidden": "true", viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none" });
    for (const y of [0.5, HEIGHT / 2, HEIGHT - 0.5]) this.svg.append(svg("line", { x1: 0, x2: WIDTH, y1: y, y2: y, class: "grid" }));
    this.area = svg("path", { class: "area" });
    this.svg.append(this.area);
    this.paths = lines.map((_, i) => svg("path", { class: `line${i}` }));
    this.svg.append(...this.paths);
    this.cursor = svg("line", { y1: 0, y2: HEIGHT, x1: -1, x2: -1, class: "cursor" });
    this.svg.append(this.cursor);
    const values = element("div", "axis values"), times = element("div", "axis times"), keys = element("div", "keys");
    this.valueLabels = [1, 0.5, 0].map((share) => ({ share, label: values.appendChild(element("span")) }));
    this.timeLabels = [0, 0.5, 1].map((share) => ({ share, label: times.appendChild(element("span")) }));
    if (lines.length > 1) lines.forEach((l, i) => keys.append(element("span", `key${i}`, l.name)));
    this.root.append(head, values, this.svg, times, keys);
    this.svg.addEventListener("pointermove", (e) => {
      const box = this.svg.getBoundingClientRect();
      const ms = this.begin + ((e.clientX - box.left) / box.width) * this.span;
      this.at = this.points.findIndex((p) => Math.abs(p.ms - ms) <= 1000);
      this.label();
    });
    this.svg.addEventListener("pointerleave", () => { this.at = null; this.label(); });
  }

  x(i) { return (WIDTH * (this.points[i].ms - this.begin) / this.span).toFixed(2); }

  // draw shows the last points of a VM.
  draw(points) {
    this.points = points;
    const n = this.points.length;
    const values = this.lines.map((l) => this.points.map((p) => l.value(p)));
    const top = nice(Math.max(0, ...values.flat().filter((v) => v !== null)), this.base);
    const end = points.at(-1)?.ms ?? 0;
    this.span = Math.max(LEAST, end - (points[0]?.ms ?? 0));
    this.begin = end - this.span;
    const isAfterGap = (i) => i > 0 && points[i].ms - points[i - 1].ms > GAP;
    const x = (i) => this.x(i);
    const y = (v) => (HEIGHT - 0.5 - (v / top) * (HEIGHT - 1)).toFixed(2);
    values.forEach((line, k) => {
      let d = "";
      let pen = "M";
      line.forEach((v, i) => {
        if (v === null) { pen = "M"; return; } // nothing was measured: a gap
        if (isAfterGap(i)) pen = "M";
        d += `${pen}${x(i)} ${y(v)}`;
        // A single value between two gaps is a short dash.
        if (pen === "M" && (i + 1 === n || line[i + 1] === null)) d += "m-1.5 0h3";
        pen = "L";
      });
      this.paths[k].setAttribute("d", d);
    });
    const whole = n > 1 && values[0].every((v, i) => v !== null && !isAfterGap(i));
    this.area.setAttribute("d", whole ? `M${x(0)} ${HEIGHT}L${values[0].map((v, i) => `${x(i)} ${y(v)}`).join("L")}L${x(n - 1)} ${HEIGHT}Z` : "");
    for (const { share, label } of this.valueLabels) label.textContent = this.show(share * top);
    for (const { share, label } of this.timeLabels) label.textContent = n > 0 ? clock(this.begin + share * this.span) : share === 0.5 ? "no data yet" : "";
    this.label();
  }

  label() {
    const inside = this.at !== null && this.at >= 0 && this.at < this.points.length;
    const p = inside ? this.points[this.at] : this.points[this.points.length - 1];
    const xc = inside ? this.x(this.at) : -1;
    this.cursor.setAttribute("x1", xc);
    this.cursor.setAttribute("x2", xc);
    if (!p) { this.now.textContent = "-"; return; }
    const text = this.lines.map((l) => { const v = l.value(p); return v === null ? "-" : this.show(v); }).join(" / ");
    this.now.textContent = inside ? `${clock(p.ms)}  ${text}` : text;
  }
}
