// One divergence, with the responses of both copies side by side.

import { nameCause } from "/causes.js";
import { $, call, fill, make, moment, readLines, set } from "/common.js";

// makeSide shows bytes as text, or as numbers if few of them are text. Whole words are marked.
function makeSide(hex, different) {
  const values = (hex?.match(/../g) ?? []).map((digits) => parseInt(digits, 16));
  const isText = (v) => (v >= 32 && v < 127) || v === 10 || v === 13;
  const asText = 2 * values.filter(isText).length > values.length;
  const text = values.map((v) => (isText(v) ? String.fromCharCode(v) : ".")).join("");
  return make("pre", "", ...[...text.matchAll(asText ? /[\w*]+|[^\r]/g : /[^]/g)].map(({ 0: word, index }) => {
    const shown = document.createTextNode(asText ? word : hex.substr(2 * index, 2) + " ");
    return different.some(([from, to]) => from < index + word.length && to > index) ? make("mark", "", shown) : shown;
  }));
}

function describeRemedy({ pair, remedy, cause }) {
  if (remedy?.obstacle) return [make("p", "", `colod has no proposal, because this response also differs in: ${remedy.obstacle}.`)];
  if (!remedy?.rules) return [make("p", "", cause.advice)];
  const value = `tolerances+=[${remedy.rules.map((r) => r.entry).join(", ")}]`;
  return [
    make("p", "", cause.advice),
    make("p", "", remedy.whole ? "With this command, the whole response would have agreed:" : "This command may help, but only a part of the response is known:"),
    make("pre", "", `colod set ${pair} '${value.replaceAll("'", "'\\''")}'`),
    ...remedy.rules.filter((r) => r.warning).map((r) => make("p", "warn", `Risk: ${r.warning}.`)),
  ];
}

async function fetchReport(path) {
  const { value } = await readLines(await call(path)).next();
  if (!value) throw new Error("This report has been removed.");
  return value;
}

// explainBytes says what the sides show.
function explainBytes({ bytes, unpacked }, role) {
  return (unpacked ? "The body is shown unpacked. " : "") + (bytes.payload === "full"
    ? "These are the bytes as the VM sent them, with any passwords. The export masks them, unless you make it with colod report export --raw."
    : role !== "operate" ? "Only their shape is shown, because the real bytes need the role operate."
    : "Only their shape is shown, because reports.payload is redact.");
}

export async function openDivergence(vm, host, number, role) {
  set("divergence-title", `Divergence ${host}/${number}`);
  fill($("divergence-body"), make("p", "quiet", "Loading ..."));
  $("divergence").showModal();
  try {
    // The advice comes from the report as it is exported, which lacks the unsafe rules that a stored report may have.
    const path = `/v1/hosts/${encodeURIComponent(host)}/pairs/${encodeURIComponent(vm)}/reports?number=${number}`;
    const [r, stored] = await Promise.all([fetchReport(path + "&secrets=hide"), fetchReport(path)]);
    const bytes = stored.unpacked ?? stored.bytes;
    const side = (name, hex) => make("div", "", make("b", "", name), makeSide(hex, bytes.different ?? []));
    fill($("divergence-body"),
      make("p", "", make("b", "", nameCause(r.cause)), r.request ? ` after ${r.request}` : "", make("span", "quiet", `, ${moment(r.time)}, ${r.flow.text ?? ""}`)),
      bytes?.primary ? make("div", "sides", side("Primary", bytes.primary), side("Secondary", bytes.secondary)) : make("p", "quiet", "There are no bytes to show."),
      ...(bytes?.primary ? [make("p", "quiet", explainBytes(stored, role))] : []),
      ...describeRemedy(r));
  } catch (e) {
    fill($("divergence-body"), make("p", "problem", e.message));
  }
}
