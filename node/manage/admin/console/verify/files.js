// Reads log files: bytes, frames (FORMAT.md, 4), and the tiles that replace pruned records (10).

/** @typedef {ReturnType<typeof readFrame>} Frame */

const [HEADER_BYTES, FRAME_BYTES_MAX, READ_BYTES, SEAM_BYTES] = [
  128,
  128 + 65536 + 32,
  2 ** 20,
  296,
];
const PREAMBLE = utf8("TBF1\x01\0\0\0");

/** @type {(file: LogFile, from: number, to: number) => Promise<Uint8Array>} */
async function readBytes({ path, source, size }, from, to) {
  const length = Math.min(to, size) - from;
  if (length <= 0) return new Uint8Array();
  try {
    const headers = { Range: `bytes=${from}-${from + length - 1}` };
    const part =
      typeof source === "string" ? await fetch(source, { headers }) : source.slice(from, to);
    if (part instanceof Response && !part.ok) throw new Error((await part.json()).detail);
    const bytes = new Uint8Array(await part.arrayBuffer());
    if (bytes.length !== length) throw new Error("the file has changed");
    return bytes;
  } catch (error) {
    const stop = new Stop("read", "unreadable", path);
    stop.finding.detail = String(error);
    throw stop;
  }
}

/** Checks as much of a header as there is, and says where the frame's hash begins.
 * @type {(bytes: Uint8Array) => number} */
function bodyEnd(bytes) {
  const length = (bytes[8] | (bytes[9] << 8) | (bytes[10] << 16) | (bytes[11] << 24)) >>> 0;
  must(
    beginsWith(PREAMBLE, bytes.subarray(0, 8)) &&
      length <= 65536 &&
      !bytes.subarray(112, HEADER_BYTES).some(Boolean),
    "frame",
  );
  return HEADER_BYTES + length;
}

/** The frame that these bytes begin with.
 * @param {Uint8Array} bytes */
function readFrame(bytes) {
  const end = bodyEnd(bytes);
  must(end + 32 <= bytes.length, "torn");
  const hash = frameHash(bytes.subarray(0, end));
  must(beginsWith(bytes.subarray(end), hash), "frame");
  const view = new DataView(bytes.buffer, bytes.byteOffset);
  const records = [];
  for (let at = HEADER_BYTES; at < end;) {
    const length = view.getUint16(at);
    at += 2 + length;
    must(length > 0 && length <= 32768 && at <= end, "frame");
    records.push(bytes.subarray(at - length, at));
  }
  must(records.length > 0 && records.length === view.getUint32(12, true), "frame");
  const [index, number, term, logIndex, wall] = [16, 24, 32, 40, 56].map((at) =>
    integer(view.getBigUint64(at, true)),
  );
  const [epoch, node] = [view.getUint32(48, true), view.getUint32(52, true)];
  const [logId, chain] = [bytes.subarray(64, 80), bytes.subarray(80, 112)];
  return {
    length: end + 32,
    hash,
    records,
    index,
    number,
    term,
    logIndex,
    wall,
    epoch,
    node,
    logId,
    chain,
  };
}

/** What a crash leaves at a file's end is the beginning of a frame, and then zeros.
 * @type {(file: LogFile, from: number) => Promise<void>} */
async function checkTornTail(file, from) {
  const bytes = await readBytes(file, from, from + FRAME_BYTES_MAX);
  const written = bytes.subarray(0, bytes.findLastIndex(Boolean) + 1);
  const end = bodyEnd(written);
  const hash = frameHash(bytes.subarray(0, end));
  must(beginsWith(hash, written.subarray(end)) && !beginsWith(bytes.subarray(end), hash), "frame");
  for (let at = from + FRAME_BYTES_MAX; at < file.size; at += READ_BYTES) {
    must(!(await readBytes(file, at, at + READ_BYTES)).some(Boolean), "frame");
  }
}

/** The widths of the fewest whole subtrees that lead from one size to another, with their starts.
 * @type {(from: number, to: number) => [number, number][]} */
function subtrees(from, to) {
  let width = 1;
  while (from % (2 * width) === 0 && from + 2 * width <= to) width *= 2;
  return from < to ? [[from, width], ...subtrees(from + width, to)] : [];
}

/** @type {(index: number) => string} */
const tileName = (index) =>
  (index + 1e15)
    .toLocaleString("en")
    .replace(/^1,(000,)*/, "")
    .replace(/(\d+),/g, "x$1/");

/** The root of one subtree, if tiles or seams have it.
 * @type {(files: LogFiles, start: number, width: number) => Promise<Uint8Array | undefined>} */
async function tiledRoot(files, start, width) {
  const level = (width.toString(2).length - 1) >> 3;
  const [first, count] = [start / 256 ** level, width / 256 ** level];
  const [name, from] = [`tile/${level}/${tileName(Math.floor(first / 256))}`, first % 256];
  for (let has = 256; has >= from + count; has--) {
    const file = files.get(has === 256 ? name : `${name}.p/${has}`);
    if (file?.size !== 32 * has) continue;
    const [bytes, tree] = [await readBytes(file, 32 * from, 32 * (from + count)), new Tree()];
    for (let at = 0; at < bytes.length; at += 32) tree.push(bytes.subarray(at, at + 32), 1);
    return tree.peaks[0];
  }
  const seams = files.get(`tile/seams/${tileName(Math.floor(start / 2 ** 24))}`);
  if (level > 0 || !seams) return;
  // A seal within the subtree's parent, and outside of the subtree itself, has it in its row.
  const tile = start - from;
  const least = start % (2 * width) ? start - width + 1 : start + width;
  for (let [low, high] = [0, Math.floor(seams.size / SEAM_BYTES)]; low < high;) {
    const middle = (low + high) >> 1;
    const row = await readBytes(seams, middle * SEAM_BYTES, (middle + 1) * SEAM_BYTES);
    const size = Number(new DataView(row.buffer).getBigUint64(0));
    if (size < least) low = middle + 1;
    else if (size >= least + width) high = middle;
    else {
      const parts = [...subtrees(tile, size), ...subtrees(size, tile + 256)];
      const at = 8 + 32 * parts.findIndex(([begin]) => begin === start);
      return row.subarray(at, at + 32);
    }
  }
}

/** Lets a tree grow by the tiles; false if one is missing.
 * @type {(tree: Tree, size: number, files: LogFiles) => Promise<boolean>} */
async function growByTiles(tree, size, files) {
  for (const [start, width] of subtrees(tree.size, size)) {
    const root = await tiledRoot(files, start, width);
    if (!root) return false;
    tree.push(root, width);
  }
  return true;
}
