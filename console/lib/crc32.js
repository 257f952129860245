/** @file CRC-32 for S3 checksums: computed eight bytes at a time, and combined across parts. */

const TABLES = Array.from({ length: 8 }, () => new Int32Array(256));
for (let byte = 0; byte < 256; byte++) {
  let crc = byte;
  for (let bit = 0; bit < 8; bit++) crc = crc & 1 ? (crc >>> 1) ^ 0xedb88320 : crc >>> 1;
  TABLES[0][byte] = crc;
}
for (let byte = 0; byte < 256; byte++) {
  for (let at = 1; at < 8; at++) {
    const before = TABLES[at - 1][byte];
    TABLES[at][byte] = (before >>> 8) ^ TABLES[0][before & 255];
  }
}

/** @param {Uint8Array} bytes @returns {number} */
export function crc32(bytes) {
  const [t0, t1, t2, t3, t4, t5, t6, t7] = TABLES;
  let crc = -1;
  let at = 0;
  for (const end = bytes.length - 7; at < end; at += 8) {
    crc ^= bytes[at] | (bytes[at + 1] << 8) | (bytes[at + 2] << 16) | (bytes[at + 3] << 24);
    crc = t7[crc & 255] ^ t6[(crc >>> 8) & 255] ^ t5[(crc >>> 16) & 255] ^ t4[crc >>> 24]
      ^ t3[bytes[at + 4]] ^ t2[bytes[at + 5]] ^ t1[bytes[at + 6]] ^ t0[bytes[at + 7]];
  }
  for (; at < bytes.length; at++) crc = (crc >>> 8) ^ t0[(crc ^ bytes[at]) & 255];
  return (crc ^ -1) >>> 0;
}

/** Multiplies a matrix over GF(2) by a vector.
 * @param {Uint32Array} matrix @param {number} vector */
function times(matrix, vector) {
  let sum = 0;
  for (let row = 0; vector; row++, vector >>>= 1) if (vector & 1) sum ^= matrix[row];
  return sum >>> 0;
}

/** @param {Uint32Array} matrix */
const squared = (matrix) => matrix.map((row) => times(matrix, row));

/** Combines the CRC-32s of two consecutive pieces, the second of `length` bytes.
 * @param {number} first @param {number} second @param {number} length */
export function joined(first, second, length) {
  let matrix = Uint32Array.from({ length: 32 }, (_, row) => (row ? 2 ** (row - 1) : 0xedb88320));
  matrix = squared(squared(squared(matrix)));
  for (; length > 0; length = Math.floor(length / 2)) {
    if (length % 2) first = times(matrix, first);
    matrix = squared(matrix);
  }
  return (first ^ second) >>> 0;
}

/** Encodes a CRC-32 as S3 does.
 * @param {number} crc */
export function base64(crc) {
  return btoa(String.fromCharCode(crc >>> 24, (crc >>> 16) & 255, (crc >>> 8) & 255, crc & 255));
}
