// The bars that show why checkpoints were taken, and why the copies differed in each service.

import { nameCause } from "/causes.js";
import { $, amount, count, fill, make } from "/common.js";

const MAX_BARS = 12;

// drawBars takes rows of a name, a count, and perhaps a note. none is the text for no rows.
export function drawBars(id, rows, none) {
  const shown = rows.toSorted((a, b) => b.count - a.count || (a.name < b.name ? -1 : 1)).slice(0, MAX_BARS);
  if (shown.length === 0) { fill($(id), make("p", "quiet", none)); return; }
  fill($(id), ...shown.flatMap((row) => {
    const bar = Object.assign(document.createElement("progress"), { max: shown[0].count, value: row.count });
    return [make("div", "bar", make("span", "", row.name), bar, make("span", "", amount(row.count))), ...(row.note ? [make("p", "saving quiet", row.note)] : [])];
  }));
}

function nameBar({ service, cause }) {
  const title = nameCause({ ...cause, sure: true });
  return (service === "-" ? "" : `${service}: `) + title + (cause.field && !title.includes(cause.field) ? ` ${cause.field}` : "");
}

const sum = (rows, key) => rows.reduce((n, row) => n + row[key], 0);

// drawCauses adds up what each host has counted. As in colod report summary, a saving is compared
// with all divergences of its service.
export function drawCauses(causes, none) {
  const byService = Map.groupBy(causes, (c) => c.service);
  drawBars("causes", [...Map.groupBy(causes, nameBar)].map(([name, same]) => {
    const { service } = same[0], saved = sum(same, "saved"), limit = same.some((c) => c.at_most) ? "at most " : "";
    const all = count(sum(byService.get(service), "count"), "divergence");
    const note = `The proposed tolerances would have saved ${limit}${saved} of ${all} in ${service}. colod report suggest lists them, with their risks.`;
    return { name, count: sum(same, "count"), note: saved > 0 ? note : "" };
  }), none);
}
