// The page of the site: signing in, and the requests that keep it current. site.js draws all VMs and
// hosts, vm.js one VM, and events.js what happened.

import { $, call, fill, getJSON, link, make, moment, post, readLines, Refused, set } from "/common.js";
import { drawRawEvents, drawTimeline } from "/events.js";
import { drawSite, drawTroubles } from "/site.js";
import { drawVM, refreshFigures } from "/vm.js";

const state = { role: "none", site: null, timeline: null, pages: new Map(), events: [], eventsFrom: null, stop: null };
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
  if (name === null) drawSite(site, state.role);
  if (vm) drawVM(site, vm, state.role);
  drawTimeline(site, state.timeline?.vm === name ? state.timeline : null);
  drawRawEvents(site, state.events.filter((e) => name === null || e.pair === name));
}

// fetchTimeline gets the entries only if they have changed.
async function fetchTimeline(vm) {
  const known = state.timeline?.vm === vm ? state.timeline.digest : "";
  const list = await getJSON(`/v1/timeline?${new URLSearchParams({ pair: vm ?? "", limit: MAX_EVENTS, known })}`);
  if (list.digest !== known) state.timeline = { ...list, vm };
}

let looking = false, seen = null;
async function look() {
  if (looking || state.role === "none") return;
  looking = true;
  try {
    [state.site] = await Promise.all([getJSON("/v1/overview"), fetchTimeline(selected())]);
    for (const h of state.site.hosts) if (h.up) state.pages.set(h.name, h.page);
    seen = Date.now();
    set("live", "live", "pill good");
    $("away").hidden = true;
    $("content").classList.remove("stale");
    draw();
    refreshFigures(selectedVM());
  } catch (e) {
    showAway(e);
  } finally {
    looking = false;
  }
}

// pointToHost leads to another host's page. Without api.listen there, only a tunnel does.
function pointToHost(name) {
  const page = state.pages.get(name), here = state.site.node;
  const url = page?.startsWith("https://") && URL.canParse(page) ? new URL(page) : null;
  if (!url) return make("p", "", `The page of host ${name} shows the same site. Open a tunnel to it: `, make("code", "", `ssh -N -L 8080:/run/colod/page.sock root@${name}`));
  // If this host was reached by its name, the other one's address may be on a network that only the hosts share.
  if ((location.hostname + ".").startsWith(here + ".")) url.hostname = name + location.hostname.slice(here.length);
  url.hash = location.hash;
  return make("p", "", link(url.href, `The page of host ${name}`), " shows the same site.");
}

function showAway(e) {
  if (e instanceof Refused && e.status === 401) { begin(); return; }
  set("live", e instanceof Refused ? "refused" : "not answering", "pill bad");
  if (!state.site) return;
  const all = state.site.hosts.filter((h) => h.name !== state.site.node);
  const others = (all.some((h) => h.up) ? all.filter((h) => h.up) : all).map((h) => h.name);
  fill($("away"), make("p", "problem", `Host ${state.site.node} has not answered since ${moment(seen)}. Everything below is from that time.`),
    ...others.map(pointToHost));
  $("away").hidden = false;
  $("content").classList.add("stale");
}

// follow reads the stream of events, and comes back when it breaks.
async function follow(signal) {
  let due = null; // a week of events arrives at once
  while (!signal.aborted) {
    try {
      const since = state.eventsFrom || "168h";
      for await (const e of readLines(await call(`/v1/events?routine=false&since=${encodeURIComponent(since)}`, { signal }))) {
        if (state.events.some((x) => x.id === e.id && x.time === e.time)) continue; // seen before the break
        state.events = [e, ...state.events.slice(0, MAX_EVENTS - 1)];
        state.eventsFrom = e.time;
        due ??= setTimeout(() => { due = null; look(); });
      }
    } catch (e) {
      if (signal.aborted) return;
      showAway(e);
      if (state.role === "none") return;
    }
    await new Promise((done) => setTimeout(done, 1000));
  }
}

// Who one is.

async function begin() {
  let who;
  try {
    who = await getJSON("/v1/session");
  } catch {
    set("live", "not answering", "pill bad");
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
  set("live", known ? "connecting" : "not signed in", "pill");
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
  try { await post("/v1/session", undefined, "DELETE"); } finally { location.reload(); }
});

$("raw").addEventListener("toggle", draw);
addEventListener("hashchange", () => { draw(); look(); scrollTo(0, 0); });
setInterval(() => document.hidden || look(), 1000);
begin();
