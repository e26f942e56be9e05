// What the pages share: elements, calls to colod, and figures. All text from outside goes into text
// nodes, never into markup.

export const $ = (id) => document.getElementById(id);

// clean writes out what is not plainly visible: control characters, and those that turn text around.
export function clean(s) {
  return String(s ?? "").replace(/[\p{Cc}\p{Cf}\p{Co}\p{Cn}\p{Cs}\u2028\u2029]/gu, (c) => "\\u{" + c.codePointAt(0).toString(16) + "}");
}

export function make(name, className, ...children) {
  const e = document.createElement(name);
  if (className) e.className = className;
  for (const c of children) if (c !== null) e.append(c instanceof Node ? c : clean(c));
  return e;
}

export function link(href, ...children) {
  const a = make("a", "", ...children);
  a.href = href;
  return a;
}

// fill replaces only what has changed, so that selected text and a pressed link survive each second's update.
export function fill(element, ...children) {
  children.forEach((child, i) => {
    const old = element.childNodes[i];
    if (!old) element.append(child);
    else if (!old.cloneNode().isEqualNode(child.cloneNode())) old.replaceWith(child);
    else if (child.nodeType === Node.ELEMENT_NODE) fill(old, ...child.childNodes);
  });
  while (element.childNodes.length > children.length) element.lastChild.remove();
}

export function set(id, text, className) {
  const e = $(id);
  if (e.textContent !== clean(text)) e.textContent = clean(text);
  if (className !== undefined && e.className !== className) e.className = className;
}

// fillFacts takes rows of a name and its lines. A row without lines is left out.
export function fillFacts(id, rows) {
  fill($(id), ...rows.filter((r) => r.length > 1).map(([name, ...lines]) => make("div", "", make("dt", "", name), make("dd", "", ...lines.map((l) => make("div", "", l))))));
}

// fillTable takes rows of cells. On a phone each cell is shown below its column's name.
export function fillTable(id, rows) {
  const names = [...$(id).tHead.rows[0].cells].map((c) => c.textContent);
  $(id).hidden = rows.length === 0;
  fill($(id).tBodies[0], ...rows.map((cells) => make("tr", "", ...cells.map((cell, i) => {
    const td = make("td", "", make("div", "", ...[cell].flat()));
    td.dataset.name = names[i];
    return td;
  }))));
}

// readLines yields the objects of an answer that has one per line.
export async function* readLines(response) {
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = ""; ;) {
    const { value, done } = await reader.read();
    if (done) return;
    const lines = (rest + value).split("\n");
    rest = lines.pop();
    for (const line of lines) yield JSON.parse(line);
  }
}

export class Refused extends Error {
  constructor(status, text) { super(text); this.status = status; }
}

// ahead is how far the browser's clock is ahead of the node's, in milliseconds: ages are by the node's clock.
let ahead = 0;
function compareClocks(date) {
  const now = Date.now() - Date.parse(date);
  if (Math.abs(now - ahead) > 2000) ahead = now; // the header has whole seconds
}

// Deadlines, in milliseconds. A healthy colod answers a probe at once. Another request may wait
// 5 s for another host.
const PROBE_EVERY = 1000, PROBE_LIMIT = 3000;
export const ANSWER_LIMIT = 10_000;

// contact is the result of the latest probe. ended is aborted when a probe fails.
export const contact = { isLost: false, seen: Date.now(), ended: new AbortController() };

// watchContact probes colod while the page is visible, and calls probed after each probe. Only a
// probe notices a host that is frozen or powered off, because such a host closes no connection.
export async function watchContact(probed) {
  for (; ; await sleep(PROBE_EVERY)) {
    if (document.hidden) continue;
    try {
      await (await call("/v1/session", { signal: AbortSignal.timeout(PROBE_LIMIT) })).text();
      contact.isLost = false;
    } catch (e) {
      contact.isLost = !(e instanceof Refused) || e.status >= 500; // a reverse proxy answers 502 for a dead host
    }
    if (contact.isLost) {
      contact.ended.abort();
      contact.ended = new AbortController();
    } else contact.seen = Date.now();
    probed();
  }
}

export const sleep = (ms) => new Promise((done) => setTimeout(done, ms));

// call gives up after ANSWER_LIMIT, or when contact is lost. The option signal replaces both.
export async function call(path, options = {}) {
  const signal = AbortSignal.any([contact.ended.signal, AbortSignal.timeout(ANSWER_LIMIT)]);
  const r = await fetch(path, { credentials: "same-origin", cache: "no-store", signal, ...options })
    .catch((cause) => { throw new Error("colod does not answer", { cause }); });
  if (!r.ok) {
    let text = `colod answered ${r.status}`;
    try { text = (await r.json()).error || text; } catch { /* not colod's own answer */ }
    throw new Refused(r.status, text);
  }
  compareClocks(r.headers.get("Date"));
  return r;
}

export const getJSON = async (path) => (await call(path)).json();

export function post(path, body, options = {}) {
  return call(path, { method: "POST", headers: { "Content-Type": "application/json" }, body: body === undefined ? undefined : JSON.stringify(body), ...options });
}

// known is what the latest overview said of the hosts. pages keeps the address of a host that is down.
let known = { node: location.hostname, hosts: [] };
const pages = new Map();

export async function fetchOverview() {
  known = await getJSON("/v1/overview");
  for (const h of known.hosts) if (h.up) pages.set(h.name, h.page);
  return known;
}

// pointToHost leads to this view on another host. Without api.listen there, only a tunnel does.
function pointToHost({ name }) {
  const page = pages.get(name), here = known.node;
  const url = page?.startsWith("https://") ? URL.parse(location.pathname + location.search + location.hash, page) : null;
  if (!url) return make("p", "", `The page of host ${name} shows the same site. Open a tunnel to it: `, make("code", "", `ssh -N -L 8080:/run/colod/page.sock root@${name}`));
  // If this host was reached by its name, the other one's address may be on a network that only the hosts share.
  if ((location.hostname + ".").startsWith(here + ".")) url.hostname = name + location.hostname.slice(here.length);
  return make("p", "", link(url.href, `The page of host ${name}`), " shows the same site.");
}

// drawAway says that what the page shows dates from the time seen, and turns its buttons off. With
// null, the page is current.
export function drawAway(seen) {
  $("away").hidden = seen === null;
  document.body.classList.toggle("stale", seen !== null);
  for (const e of document.querySelectorAll(".needs-contact")) e.disabled = seen !== null;
  if (seen === null) return;
  const all = known.hosts.filter((h) => h.name !== known.node);
  fill($("away"),
    make("p", "problem", `Host ${known.node} has not answered since ${moment(seen)}. `,
      // A screen reader is not to repeat the alert each second.
      Object.assign(make("b", "", `Everything below is ${duration(Math.floor((Date.now() - seen) / 1000))} old.`), { ariaLive: "off" }), " This page keeps trying."),
    ...(all.some((h) => h.up) ? all.filter((h) => h.up) : all).map(pointToHost));
}

// Figures.

export function amount(v) {
  for (const [size, unit] of [[1e9, "G"], [1e6, "M"], [1e3, "k"]]) if (v >= size) return (v / size).toFixed(v >= 10 * size ? 0 : 1) + unit;
  return v >= 10 || v === Math.round(v) ? v.toFixed(0) : v.toFixed(1);
}
export function bytes(v) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const i = Math.min(4, Math.max(0, Math.floor(Math.log2(v) / 10)));
  const n = v / 1024 ** i;
  return `${Number(n.toFixed(n < 100 && i > 0 ? 1 : 0))} ${units[i]}`;
}
export const count = (n, noun) => `${n} ${noun}${n === 1 ? "" : "s"}`;
export const percent = (share) => (share > 0 && share < 0.001 ? "< 0.1" : (100 * share).toFixed(share < 0.1 ? 1 : 0)) + " %";
export const capital = (text) => text.charAt(0).toUpperCase() + text.slice(1);
export const sentence = (text) => capital(text) + (/[.?]$|^$/.test(text) ? "" : ".");
export function micros(v) {
  if (v >= 1e6) return (v / 1e6).toFixed(1) + " s";
  if (v >= 1e3) return (v / 1e3).toFixed(v >= 1e4 ? 0 : 1) + " ms";
  return v.toFixed(0) + " µs";
}
export const age = (time) => duration(Math.max(0, Math.floor((Date.now() - ahead - Date.parse(time)) / 1000)));
export function duration(s) {
  if (!Number.isFinite(s)) return "-";
  if (s < 60) return `${s} s`;
  if (s < 3600) return `${Math.floor(s / 60)} min ${s % 60} s`;
  if (s < 172800) return `${Math.floor(s / 3600)} h ${Math.floor((s % 3600) / 60)} min`;
  return `${Math.floor(s / 86400)} d ${Math.floor((s % 86400) / 3600)} h`;
}
export function moment(time, exact = false) {
  const d = new Date(time);
  if (Number.isNaN(d.getTime())) return "-";
  const p = (n, w = 2) => String(n).padStart(w, "0");
  return `${d.getFullYear()}-${p(d.getMonth() + 1)}-${p(d.getDate())} ${p(d.getHours())}:${p(d.getMinutes())}:${p(d.getSeconds())}` + (exact ? `.${p(d.getMilliseconds(), 3)}` : "");
}
