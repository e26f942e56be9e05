// The names that people read for the causes of divergences. colod fills them in (causes.go).

const names = {/* names */};

// A kind of a later release stays as it is.
export const nameKind = (kind) => names[kind] ?? kind;

// nameCause names the cause of a report. A stored report may have another title for it.
// The title of a compressed body also names the encoding.
export const nameCause = (c) => ((!c.encoding && names[c.kind]) || c.title) + (c.sure === false ? " (likely)" : "");
