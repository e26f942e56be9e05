// What happened: the last outage, the sentences that all hosts share, and this host's raw events.

import { $, age, fill, fillTable, make, moment, set } from "/common.js";
import { moodOf, word } from "/words.js";

// tell is an entry's sentence, as colod events prints it, in the browser's time zone.
const tell = (e) => e.what + (["moved", "recovered"].includes(e.kind) ? " at " + moment(e.time).slice(11, 16) : "") + e.rest;

export function drawTimeline(site, timeline) {
  // A VM may be down before any host has written that, as after a power failure. Its last takeover would mislead then.
  const isDown = (vm) => site.guests.some((g) => g.status.pair === vm && ["down", "unknown"].includes(g.status.verdict.code));
  const outage = (timeline?.last_outage ?? []).filter((e) => e.kind !== "moved" || !isDown(e.vm));
  const last = outage.at(-1), entries = timeline?.entries ?? [];
  $("takeover").hidden = !last;
  if (last) {
    set("takeover-age", `${age(last.time)} ago`);
    fill($("takeover-text"), ...outage.map((e) => make("p", "", tell(e))));
  }
  set("events-note", !timeline ? "" : entries.length ? "newest first" : "none yet");
  fill($("events"), ...entries.toReversed().map((e) => make("li", moodOf(e.level), make("time", "quiet tight", moment(e.time)), make("span", "", tell(e)))));
}

export function drawRawEvents(site, events) {
  set("raw-note", events.length ? `each change of state on host ${site.node}` : `none on host ${site.node} in the last week`);
  if (!$("raw").open) return;
  fillTable("raw-events", events.map((e) => [
    make("span", "tight", moment(e.time, true)), make("span", "tight", e.pair),
    [make("span", "tight", make("span", "quiet", `${word(e.from)} → `), word(e.state)), make("span", "quiet", e.role === "none" ? "" : ` (${word(e.role)})`)],
    e.reason,
  ]));
}
