// Maps JSON pointers, lines and columns to offsets in the text of a policy.

/** Where the value stands that a JSON pointer names, or else the nearest one around it.
 * @type {(text: string, pointer: string) => [number, number]} */
export function locate(text, pointer) {
  const tokens = [...text.matchAll(/"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\]]|[^\s,:{}[\]"]+/g)];
  /** Index of the token after the value that begins at this one.
   * @type {(at: number) => number} */
  const skip = (at) => {
    let [next, depth] = [at, 0];
    do {
      const token = tokens[next++][0];
      depth += Number("{[".includes(token)) - Number("}]".includes(token));
    } while (depth > 0);
    return next;
  };
  /** @type {(at: number, name: string) => number | undefined} */
  const child = (at, name) => {
    const [isObject, end] = [tokens[at][0] === "{", skip(at) - 1];
    for (let [next, index] = [at + 1, 0]; next < end; next = skip(next)) {
      if ((isObject ? JSON.parse(tokens[next++][0]) : String(index++)) === name) return next;
    }
  };
  try {
    let at = 0;
    for (const part of pointer.split("/").slice(1)) {
      const inner = child(at, part.replaceAll("~1", "/").replaceAll("~0", "~"));
      if (inner === undefined) break;
      at = inner;
    }
    const last = tokens[skip(at) - 1];
    return [tokens[at].index, last.index + last[0].length];
  } catch {
    // A draft need not be JSON yet.
    return [0, 0];
  }
}

/** Lines and columns count from 1, and columns in characters.
 * @type {(text: string, line: number, column: number) => number} */
export function offsetOf(text, line, column) {
  const lines = text.split("\n").slice(0, line);
  lines.push([...(lines.pop() ?? "")].slice(0, column - 1).join(""));
  return lines.join("\n").length;
}

/** @type {(text: string, offset: number) => number} */
export const lineOf = (text, offset) => text.slice(0, offset).split("\n").length;
