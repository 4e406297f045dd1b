// SHA-256 (FIPS 180-4), BLAKE3, and the tree of RFC 6962. WebCrypto has no BLAKE3, and its SHA-256
// costs a promise for each record, which takes longer than hashing it.

const PRIMES = [2];
for (let n = 3; PRIMES.length < 64; n++) if (PRIMES.every((prime) => n % prime)) PRIMES.push(n);
/** Both hashes begin with these words. */
const IV = Int32Array.from(PRIMES.slice(0, 8), (prime) => (Math.sqrt(prime) % 1) * 2 ** 32);
const ROUND_CONSTANTS = Int32Array.from(PRIMES, (prime) => (Math.cbrt(prime) % 1) * 2 ** 32);
/** Room for the longest text that is hashed, a trust file, with its padding. */
const scratch = new Uint8Array(2 ** 18 + 256);
const scratchView = new DataView(scratch.buffer);
const [words, sums, mixed] = [64, 8, 16].map((length) => new Int32Array(length));
const [LEAF, INNER] = [Uint8Array.of(0), Uint8Array.of(1)];

/** @type {(text: string) => Uint8Array<ArrayBuffer>} */
const utf8 = (text) => new TextEncoder().encode(text);
/** @type {(bytes: Uint8Array) => string} */
const hex = (bytes) => bytes.reduce((all, byte) => all + byte.toString(16).padStart(2, "0"), "");
/** @type {(bytes: Uint8Array) => string} */
const base64 = (bytes) => btoa(String.fromCharCode(...bytes));
/** @type {(bytes: Uint8Array, beginning: Uint8Array) => boolean} */
const beginsWith = (bytes, beginning) => beginning.every((byte, at) => byte === bytes[at]);
/** @type {(word: number, bits: number) => number} */
const rotate = (word, bits) => (word >>> bits) | (word << (32 - bits));

/** @type {(...parts: Uint8Array[]) => Uint8Array} */
function sha256(...parts) {
  let length = 0;
  for (const part of parts) {
    scratch.set(part, length);
    length += part.length;
  }
  const end = (length + 72) & ~63;
  scratch.fill(0, length, end)[length] = 0x80;
  scratchView.setUint32(end - 4, length * 8);
  sums.set(IV);
  for (let at = 0; at < end; at += 64) sha256Block(at);
  const hash = new Uint8Array(32);
  for (let at = 0; at < 32; at++) hash[at] = sums[at >> 2] >> (24 - 8 * (at & 3));
  return hash;
}

/** @type {(at: number) => void} */
function sha256Block(at) {
  for (let i = 0; i < 16; i++) words[i] = scratchView.getInt32(at + 4 * i);
  for (let i = 16; i < 64; i++) {
    const x = words[i - 15],
      y = words[i - 2];
    words[i] =
      words[i - 16] +
      (rotate(x, 7) ^ rotate(x, 18) ^ (x >>> 3)) +
      words[i - 7] +
      (rotate(y, 17) ^ rotate(y, 19) ^ (y >>> 10));
  }
  let a = sums[0],
    b = sums[1],
    c = sums[2],
    d = sums[3],
    e = sums[4],
    f = sums[5],
    g = sums[6],
    h = sums[7];
  for (let i = 0; i < 64; i++) {
    const chosen = (rotate(e, 6) ^ rotate(e, 11) ^ rotate(e, 25)) + (g ^ (e & (f ^ g)));
    const first = (h + chosen + ROUND_CONSTANTS[i] + words[i]) | 0;
    const second = (rotate(a, 2) ^ rotate(a, 13) ^ rotate(a, 22)) + ((a & b) | (c & (a | b)));
    h = g;
    g = f;
    f = e;
    e = (d + first) | 0;
    d = c;
    c = b;
    b = a;
    a = (first + second) | 0;
  }
  sums[0] += a;
  sums[1] += b;
  sums[2] += c;
  sums[3] += d;
  sums[4] += e;
  sums[5] += f;
  sums[6] += g;
  sums[7] += h;
}

const [CHUNK_START, CHUNK_END, PARENT, ROOT, KEY_CONTEXT, KEY_MATERIAL] = [1, 2, 4, 8, 32, 64];
const PERMUTATION = [2, 6, 3, 10, 7, 0, 4, 13, 1, 11, 12, 5, 9, 14, 15, 8];
/** The order in which BLAKE3's seven rounds take a block's words. */
const SCHEDULE = new Uint8Array(7 * 16);
for (let i = 0; i < SCHEDULE.length; i++) SCHEDULE[i] = i < 16 ? i : PERMUTATION[SCHEDULE[i - 16]];

/** Mixes `words` into a chaining value.
 * @type {(value: Int32Array, counter: number, length: number, flags: number) => void} */
function blake3Block(value, counter, length, flags) {
  for (let i = 0; i < 12; i++) mixed[i] = i < 8 ? value[i] : IV[i - 8];
  mixed[12] = counter;
  mixed[13] = 0;
  mixed[14] = length;
  mixed[15] = flags;
  for (let step = 0; step < 56; step++) {
    // Four columns, then four diagonals.
    const slant = (step >> 2) & 1;
    const i = step & 3,
      j = 4 + ((i + slant) & 3),
      k = 8 + ((i + 2 * slant) & 3),
      l = 12 + ((i + 3 * slant) & 3);
    let a = (mixed[i] + mixed[j] + words[SCHEDULE[2 * step]]) | 0;
    let d = rotate(mixed[l] ^ a, 16);
    let c = (mixed[k] + d) | 0;
    const b = rotate(mixed[j] ^ c, 12);
    mixed[i] = a = (a + b + words[SCHEDULE[2 * step + 1]]) | 0;
    mixed[l] = d = rotate(d ^ a, 8);
    mixed[k] = c = (c + d) | 0;
    mixed[j] = rotate(b ^ c, 7);
  }
  for (let i = 0; i < 8; i++) value[i] = mixed[i] ^ mixed[i + 8];
}

/** Of at least one byte.
 * @type {(bytes: Uint8Array, key: Int32Array, mode: number) => Int32Array} */
function blake3(bytes, key, mode) {
  scratch.fill(0, bytes.length, bytes.length + 64).set(bytes);
  /** @type {(from: number, to: number, root: number) => Int32Array} */
  const subtree = (from, to, root) => {
    const value = key.slice();
    if (to - from > 1024) {
      const middle = from + (1 << (31 - Math.clz32(to - from - 1)));
      const left = subtree(from, middle, 0);
      words.set(subtree(middle, to, 0), 8);
      words.set(left);
      blake3Block(value, 0, 64, mode | PARENT | root);
      return value;
    }
    for (let at = from; at < to; at += 64) {
      for (let i = 0; i < 16; i++) words[i] = scratchView.getInt32(at + 4 * i, true);
      const edges = (at === from ? CHUNK_START : 0) | (at + 64 >= to ? CHUNK_END | root : 0);
      blake3Block(value, from >> 10, Math.min(64, to - at), mode | edges);
    }
    return value;
  };
  return subtree(0, bytes.length, ROOT);
}

const FRAME_KEY = blake3(utf8("tollbook 2026 audit frame v1"), IV, KEY_CONTEXT);

/** @type {(bytes: Uint8Array) => Uint8Array} */
function frameHash(bytes) {
  const value = blake3(bytes, FRAME_KEY, KEY_MATERIAL);
  return new Uint8Array(32).map((_, at) => value[at >> 2] >> (8 * (at & 3)));
}

/** The roots of the whole subtrees that a number of records make, the largest first. */
class Tree {
  size = 0;
  /** @type {Uint8Array[]} */
  peaks = [];

  /** Adds the root of `width` records; that power of two must divide the size.
   * @type {(hash: Uint8Array, width: number) => void} */
  push(hash, width) {
    const { peaks } = this;
    let last = peaks.push(hash) - 1;
    this.size += width;
    for (let count = this.size / width; count % 2 === 0; count /= 2) {
      last -= 1;
      peaks[last] = sha256(INNER, peaks[last], peaks[last + 1]);
      peaks.pop();
    }
  }

  /** @returns {string} as a checkpoint spells it */
  root() {
    return base64(this.peaks.reduceRight((right, left) => sha256(INNER, left, right)));
  }
}
