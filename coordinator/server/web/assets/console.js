// A VM's serial console. After a takeover the console of the new primary follows.

import { $, contact, drawAway, fetchOverview, fill, getJSON, sentence, set, watchContact } from "/common.js";
import { Terminal } from "/terminal.js";

const RECENT = 16384; // bytes printed before, with which the console begins
const pair = new URLSearchParams(location.search).get("pair") ?? "";
const view = $("terminal");
set("name", pair);
document.title = `${pair} - console`;

function show(text, mood, why = "") {
  set("live", text, "pill " + mood);
  set("why", why);
}

// findProblem is why there is no console now. A WebSocket that is refused does not tell.
async function findProblem() {
  try {
    const who = await getJSON("/v1/session");
    if (who.role !== "operate") fill(view); // the output goes with the role
    if (who.role === "none") return "Sign in on colod's page.";
    if (who.role !== "operate") return `The console needs the role operate. ${who.name} may ${who.role}.`;
    const site = await fetchOverview(), vm = site.guests.find((g) => g.status.pair === pair);
    if (!vm?.here) return `Host ${site.node} has no VM of this name.`;
    return vm.status.speaker ? sentence(vm.note || vm.status.reason) : "The VM is shut down.";
  } catch {
    return "colod does not answer.";
  }
}

// socket is null between two connections.
let socket = null, terminal = null, drawing = false;

function draw() {
  drawing = false;
  const follows = view.scrollTop + view.clientHeight >= view.scrollHeight - 20;
  const [before, below, after] = terminal.text();
  const cursor = Object.assign(document.createElement("span"), { id: "cursor", textContent: below });
  fill(view, new Text(before), cursor, new Text(after));
  if (follows) view.scrollTop = view.scrollHeight;
}

function connect() {
  const url = new URL(`/v1/pairs/${encodeURIComponent(pair)}/console?recent=${RECENT}`, location.href);
  url.protocol = url.protocol === "https:" ? "wss:" : "ws:";
  const decoder = new TextDecoder();
  const { signal } = contact.ended;
  socket = new WebSocket(url);
  socket.binaryType = "arraybuffer";
  socket.addEventListener("open", () => {
    terminal = new Terminal(); // the recent output comes again
    show("live", "good");
    draw();
    fetchOverview().catch(() => {}); // only for the links to the other hosts
  }, { signal });
  socket.addEventListener("message", (e) => {
    terminal.write(decoder.decode(e.data, { stream: true }));
    if (!drawing) requestAnimationFrame(draw);
    drawing = true;
  }, { signal });
  socket.addEventListener("close", async () => {
    set("live", "not connected", "pill bad");
    const why = await findProblem();
    if (signal.aborted) return;
    set("why", why);
    socket = null;
  }, { signal });
}

// A connection to a dead host does not close, so each probe decides whether the console has one.
function followContact() {
  drawAway(contact.isLost ? contact.seen : null);
  if (contact.isLost) {
    socket?.close();
    socket = null;
    show("not answering", "bad");
  } else if (!socket) connect();
}

// send reports whether the text went out.
function send(text) {
  if (socket?.readyState !== WebSocket.OPEN) return false;
  socket.send(new TextEncoder().encode(text));
  view.scrollTop = view.scrollHeight;
  return true;
}

const keys = {
  Enter: "\r", Backspace: "\x7f", Tab: "\t", Escape: "\x1b", ArrowUp: "\x1b[A", ArrowDown: "\x1b[B", ArrowRight: "\x1b[C", ArrowLeft: "\x1b[D",
  Home: "\x1b[1~", Delete: "\x1b[3~", End: "\x1b[4~", PageUp: "\x1b[5~", PageDown: "\x1b[6~",
};

// encodeKey returns nothing for the keys that the browser keeps: copy, paste, and Shift-Tab to leave the console.
function encodeKey(e) {
  if (e.metaKey || (e.shiftKey && e.key === "Tab")) return "";
  if (e.ctrlKey && !e.altKey) { // Windows reports AltGr as both
    const browsers = e.shiftKey || e.key === "v" || (e.key === "c" && !getSelection().isCollapsed);
    return !browsers && /^[a-z[\\\]]$/.test(e.key) ? String.fromCharCode(e.key.charCodeAt(0) & 31) : "";
  }
  return [...e.key].length === 1 ? e.key : keys[e.key];
}

view.addEventListener("keydown", (e) => {
  const text = encodeKey(e);
  if (text && send(text)) e.preventDefault();
});
document.addEventListener("paste", (e) => {
  if (document.activeElement === view) send(e.clipboardData.getData("text").replace(/\r?\n/g, "\r"));
});
$("interrupt").addEventListener("click", () => send("\x03"));
$("type").addEventListener("submit", (e) => {
  e.preventDefault();
  if (send($("text").value + "\r")) $("text").value = "";
});

watchContact(followContact);
view.focus();
