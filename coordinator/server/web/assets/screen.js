// A guest's screen and keyboard, with the viewer noVNC of the host's package. After a takeover the screen of the new primary
// follows.

import { $, contact, drawAway, fetchOverview, getJSON, Refused, watchContact } from "/common.js";

const pair = new URLSearchParams(location.search).get("pair") ?? "";
const path = `/v1/pairs/${encodeURIComponent(pair)}`;
$("name").textContent = pair;
document.title = pair;

function show(text, mood, why = "") {
  $("live").textContent = text;
  $("live").className = "pill " + mood;
  $("why").textContent = why;
}

// refusal is why this person may not see the screen, or "".
async function refusal() {
  const who = await getJSON("/v1/session");
  if (who.role === "none") return "Sign in on colod's page, then reload this one.";
  return who.role === "operate" ? "" : `The screen needs the role operate. ${who.name} may ${who.role}.`;
}

// problem is why there is no screen now, in colod's own words. A WebSocket that is refused does not tell.
async function problem() {
  try {
    const refused = await refusal();
    if (refused) return refused;
    const answer = await getJSON(path);
    if (!answer.screen) return "This VM has no screen. To add one, set vm.screen=true with colod set, and reboot the VM with colod reboot.";
    return answer.speaker ? `The primary is on host ${answer.speaker}: ${answer.reason}` : "The VM is shut down.";
  } catch (e) {
    return e instanceof Refused ? e.message : "colod does not answer.";
  }
}

// rfb is null between two connections.
let rfb = null;
const lastPicture = document.createElement("canvas");
function connect(RFB) {
  lastPicture.remove();
  const url = new URL(path + "/screen", location.href);
  url.protocol = url.protocol === "https:" ? "wss:" : "ws:";
  rfb = new RFB($("screen"), url.href, { shared: true });
  rfb.scaleViewport = true;
  const own = rfb;
  rfb.addEventListener("connect", () => {
    show("live", "good");
    own.focus();
    fetchOverview().catch(() => {}); // only for the links to the other hosts
  });
  rfb.addEventListener("disconnect", async () => {
    if (rfb !== own) return;
    rfb = null;
    show("not connected", "bad", $("why").textContent);
    const why = await problem();
    if ($("live").textContent === "not connected") $("why").textContent = why;
  });
}

// keepPicture shows a copy of the last picture, because noVNC removes its own with the connection.
function keepPicture() {
  const own = $("screen").querySelector("canvas");
  if (!own?.width) return;
  Object.assign(lastPicture, { width: own.width, height: own.height }).getContext("2d").drawImage(own, 0, 0);
  $("screen").prepend(lastPicture);
}

// A connection to a dead host does not close, so each probe decides whether the screen has one.
function followContact(RFB) {
  drawAway(contact.isLost ? contact.seen : null);
  if (contact.isLost) {
    const old = rfb;
    rfb = null;
    if (old) keepPicture();
    old?.disconnect();
    show("not answering", "bad");
  } else if (!rfb) connect(RFB);
}

$("reset").addEventListener("click", () => rfb?.sendCtrlAltDel());

// Text from a clipboard, or from a phone, which has no keys. QEMU finds the keys of a US keyboard: the guest reads them by its own layout.
const shifted = /[A-Z~!@#$%^&*()_+{}|:"<>?]/;
const typeable = /^[\n\x20-\x7e]+$/;
const SHIFT = 0xffe1, ENTER = 0xff0d;
let typing = Promise.resolve(); // one text after the other

async function type(text) {
  for (const c of text) {
    const shift = shifted.test(c);
    if (shift) rfb?.sendKey(SHIFT, null, true);
    rfb?.sendKey(c === "\n" ? ENTER : c.charCodeAt(0), null);
    if (shift) rfb?.sendKey(SHIFT, null, false);
    await new Promise((done) => setTimeout(done, 30)); // a keyboard holds few keys for a guest that is busy
  }
}

$("type").addEventListener("submit", (e) => {
  e.preventDefault();
  const text = $("text").value || "\n"; // an empty field is the key Enter
  if (!rfb) return;
  if (!typeable.test(text)) {
    $("why").textContent = "Only the characters of a US keyboard can be typed here.";
    return;
  }
  $("why").textContent = "";
  $("text").value = "";
  typing = typing.then(() => type(text));
});

try {
  const { default: RFB } = await import("/novnc/core/rfb.js");
  watchContact(() => followContact(RFB));
} catch {
  const refused = await refusal().catch(() => "colod does not answer. Reload this page later.");
  show("no viewer", "bad", refused || "Install the package novnc on this host (apt install novnc), or use colod vnc with a viewer of your own.");
}
