// The page of the site: signing in, and the requests that keep it current. site.js draws all VMs and
// hosts, vm.js one VM, and events.js what happened.

import { $, ANSWER_LIMIT, call, contact, drawAway, fetchOverview, fill, getJSON, post, readLines, Refused, set, sleep, watchContact } from "/common.js";
import { drawRawEvents, drawTimeline } from "/events.js";
import { drawSite, drawTroubles } from "/site.js";
import { drawVM, refreshFigures } from "/vm.js";

const state = { role: "none", site: null, timeline: null, events: [], eventsFrom: null, stop: null };
const MAX_EVENTS = 300;

// selected is the VM that the address names; null is the whole site.
const selected = () => new URLSearchParams(location.hash.slice(1)).get("vm");
const selectedVM = () => state.site?.guests.find((g) => g.status.pair === selected());

function draw() {
  const { site } = state;
  if (!site) return;
  const name = selected(), vm = selectedVM();
  set("node", `on host ${site.node}`);
  document.title = name === null ? "colod" : `${name} - colod`;
  $("site").hidden = name !== null;
  $("back").hidden = name === null;
  $("detail").hidden = $("instruments").hidden = !vm;
  $("unknown").hidden = name === null || !!vm;
  set("unknown", `This site has no VM named ${name}.`);
  drawTroubles(site);
  if (name === null) drawSite(site, state.role, state.timeline);
  if (vm) drawVM(site, vm, state.role, state.timeline);
  drawTimeline(site, state.timeline?.vm === name ? state.timeline : null);
  drawRawEvents(site, state.events.filter((e) => name === null || e.pair === name));
}

// fetchTimeline gets the entries only if they have changed.
async function fetchTimeline(vm) {
  const known = state.timeline?.vm === vm ? state.timeline.digest : "";
  const list = await getJSON(`/v1/timeline?${new URLSearchParams({ pair: vm ?? "", limit: MAX_EVENTS, known })}`);
  if (list.digest !== known) state.timeline = { ...list, vm };
}

// seen is when the overview arrived that is shown. failure is why no newer one has.
let looking = false, seen = null, failure = null;
async function look() {
  if (looking || state.role === "none") return;
  looking = true;
  try {
    [state.site] = await Promise.all([fetchOverview(), fetchTimeline(selected())]);
    seen = Date.now();
    failure = null;
    draw();
    refreshFigures(selectedVM());
  } catch (e) {
    failure = e;
    if (e.status === 401) {
      set("login-problem", "You were signed out. A session ends after 12 hours, and with its token. Through a tunnel, it also ends when colod restarts.");
      await begin();
    }
  } finally {
    looking = false;
  }
  drawContact();
}

// drawContact says whether the page is current. A tab that was hidden has old data without a failure.
function drawContact() {
  const isSignedIn = state.role !== "none", isOld = contact.isLost || failure !== null || Date.now() - seen > ANSWER_LIMIT;
  if (contact.isLost) set("live", "not answering", "pill bad");
  else if (!isSignedIn) set("live", $("login").hidden ? "connecting" : "not signed in", "pill");
  else if (failure) set("live", failure instanceof Refused && failure.status < 500 ? "refused" : "not answering", "pill bad");
  else set("live", isOld ? "connecting" : "live", isOld ? "pill" : "pill good");
  drawAway(isSignedIn && isOld ? seen : null);
}

// follow reads the stream of events, and comes back when it breaks.
async function follow(signal) {
  let due = null; // a week of events arrives at once
  while (!signal.aborted) {
    try {
      const since = state.eventsFrom || "168h";
      const options = { signal: AbortSignal.any([signal, contact.ended.signal]) };
      for await (const e of readLines(await call(`/v1/events?routine=false&since=${encodeURIComponent(since)}`, options))) {
        if (state.events.some((x) => x.id === e.id && x.time === e.time)) continue; // seen before the break
        state.events = [e, ...state.events.slice(0, MAX_EVENTS - 1)];
        state.eventsFrom = e.time;
        due ??= setTimeout(() => { due = null; look(); });
      }
    } catch { /* look meets the same fault, and shows it */ }
    await sleep(1000);
  }
}

// Who one is.

async function begin() {
  let who;
  try {
    who = await getJSON("/v1/session");
  } catch {
    setTimeout(begin, 2000);
    return;
  }
  state.stop?.abort();
  state.role = who.role;
  // An open divergence may show what only the former role could see.
  $("divergence").close();
  fill($("divergence-body"));
  const known = who.role !== "none";
  $("login").hidden = known;
  $("content").hidden = !known;
  $("leave").hidden = !known;
  set("who", known ? `${who.name}, may ${who.role}` : "");
  failure = null;
  drawContact();
  if (!known) { set("node", ""); $("token").focus(); return; }
  state.stop = new AbortController();
  follow(state.stop.signal);
  look();
}

$("login-form").addEventListener("submit", async (e) => {
  e.preventDefault();
  set("login-problem", "");
  try {
    await post("/v1/session", { token: $("token").value });
    $("token").value = "";
    begin();
  } catch (err) {
    set("login-problem", err.message);
  }
});

$("leave").addEventListener("click", async () => {
  // End all other requests first, or they would be refused.
  state.role = "none";
  state.stop.abort();
  contact.ended.abort();
  try { await post("/v1/session", undefined, { method: "DELETE", signal: AbortSignal.timeout(ANSWER_LIMIT) }); } finally { location.reload(); }
});

$("raw").addEventListener("toggle", draw);
addEventListener("hashchange", () => { draw(); look(); scrollTo(0, 0); });
function refresh() {
  if (document.hidden) return;
  drawContact();
  look();
}
document.addEventListener("visibilitychange", refresh);
setInterval(refresh, 1000);
watchContact(drawContact);
begin();
