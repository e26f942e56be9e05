// A terminal of 80 by 24 characters, which is what a system assumes on a serial port. It knows the
// sequences of a VT100 with which shells and editors move and erase, and drops all others, colours
// too. It never answers, so a VM cannot make it type.

const COLUMNS = 80, ROWS = 24, HISTORY = 2000;
const MAX_SEQUENCE = 256;
const blank = (n = COLUMNS) => Array(n).fill(" ");
const clamp = (v, low, high) => Math.min(Math.max(v, low), high);

// An escape sequence: a control sequence with its parameters and letter, a string such as a title, or a short one.
const complete = /^\x1b(?:\[([0-?]*)[ -/]*([@-~])|[\]P^_X][^]*(?:\x07|\x1b\\)|[ -/]+[0-~]|([0-OQ-WYZ\\`-~]))$/;

export class Terminal {
  constructor() {
    this.history = [];
    this.rows = Array.from({ length: ROWS }, () => blank());
    this.x = this.y = this.top = 0;
    this.bottom = ROWS - 1;
    this.saved = [0, 0];
    this.sequence = "";
  }

  write(text) {
    for (const c of text) {
      if (this.sequence || c === "\x1b") this.collect(c);
      else if (c === "\r") this.x = 0;
      else if (c === "\n") this.feedLine();
      else if (c === "\b") this.move(Math.min(this.x, COLUMNS - 1) - 1, this.y);
      else if (c === "\t") this.move((this.x | 7) + 1, this.y);
      else if (!/[\p{Cc}\p{Cf}\u2028\u2029]/u.test(c)) this.print(c);
    }
    this.history.splice(0, this.history.length - HISTORY);
  }

  print(c) {
    if (this.x === COLUMNS) { this.x = 0; this.feedLine(); }
    this.rows[this.y][this.x++] = c;
  }

  move(x, y) {
    this.x = clamp(x, 0, COLUMNS - 1);
    this.y = clamp(y, 0, ROWS - 1);
  }

  feedLine() {
    if (this.y !== this.bottom) { this.y = Math.min(this.y + 1, ROWS - 1); return; }
    if (this.top === 0) this.history.push(this.rows[0].join("").trimEnd());
    this.shift(this.top, this.bottom);
  }

  // shift removes one row, and inserts an empty one at another place.
  shift(from, to) {
    this.rows.splice(from, 1);
    this.rows.splice(to, 0, blank());
  }

  collect(c) {
    this.sequence += c;
    const match = complete.exec(this.sequence);
    if (match || c === "\n" || this.sequence.length > MAX_SEQUENCE) this.sequence = "";
    if (!match) return;
    const [, parameters, letter, short] = match;
    if (letter && /^[\d;]*$/.test(parameters)) this.control(letter, parameters.split(";").map(Number));
    else if (short === "7") this.saved = [this.x, this.y];
    else if (short === "8") this.move(...this.saved);
    else if (short === "M" && this.y === this.top) this.shift(this.bottom, this.top);
    else if (short === "M") this.move(this.x, this.y - 1);
    else if (short === "c") { this.control("r", [0]); this.control("J", [2]); }
  }

  control(letter, [first, second]) {
    const { x, y } = this, row = this.rows[y], n = clamp(first, 1, COLUMNS);
    switch (letter) {
      case "A": this.move(x, y - n); break;
      case "B": this.move(x, y + n); break;
      case "C": this.move(x + n, y); break;
      case "D": this.move(x - n, y); break;
      case "G": this.move(n - 1, y); break;
      case "d": this.move(x, n - 1); break;
      case "H": case "f": this.move((second || 1) - 1, n - 1); break;
      case "J": this.rows.forEach((r, i) => (first >= 2 || (first === 1 ? i < y : i > y)) && r.fill(" ")); // falls through
      case "K": row.fill(" ", first === 0 ? x : 0, first === 1 ? x + 1 : COLUMNS); break;
      case "X": row.fill(" ", x, x + n); break;
      case "P": row.splice(x, n); row.push(...blank(COLUMNS - row.length)); break;
      case "@": row.splice(x, 0, ...blank(n)); row.length = COLUMNS; break;
      case "L": for (let i = 0; i < n && y <= this.bottom; i++) this.shift(this.bottom, y); break;
      case "M": for (let i = 0; i < n && y <= this.bottom; i++) this.shift(y, this.bottom); break;
      case "r":
        this.bottom = clamp(second || ROWS, 1, ROWS) - 1;
        this.top = Math.min(n - 1, this.bottom);
        this.move(0, 0);
    }
  }

  // text returns what is before the cursor, below it, and after it.
  text() {
    const x = Math.min(this.x, COLUMNS - 1), row = this.rows[this.y];
    const lines = this.rows.map((r) => r.join("").trimEnd());
    return [
      [...this.history, ...lines.slice(0, this.y), row.slice(0, x).join("")].join("\n"),
      row[x],
      [row.slice(x + 1).join("").trimEnd(), ...lines.slice(this.y + 1)].join("\n"),
    ];
  }
}
