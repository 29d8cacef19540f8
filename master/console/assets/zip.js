// Writes a ZIP archive, as PKWARE's APPNOTE describes it: without compression, and without the ZIP64 extensions.

import { utf8 } from './sha256.js';

const LOCAL_HEADER = 0x04034b50;
const CENTRAL_HEADER = 0x02014b50;
const END_OF_DIRECTORY = 0x06054b50;
const VERSION = 20;
/// Extractors read the file modes only if Unix made the archive.
const MADE_BY_UNIX = 3 << 8 | VERSION;
const FILE_MODE = 0o100644;
const FOLDER_MODE = 0o040755;
const NAMES_ARE_UTF8 = 1 << 11;
const STORED = 0;
const EXTENDED_TIMESTAMP = 0x5455;
const HAS_MODIFICATION_TIME = 1;

const CRC_TABLE = Int32Array.from({ length: 256 }, (_, crc) => {
  for (let bit = 0; bit < 8; bit++) crc = crc & 1 ? 0xedb88320 ^ crc >>> 1 : crc >>> 1;
  return crc;
});

/// Continues the CRC-32 of the bytes before `chunk`, which is 0 for none.
export function crc32(previous, chunk) {
  let crc = ~previous;
  for (let index = 0; index < chunk.length; index++) crc = CRC_TABLE[(crc ^ chunk[index]) & 0xff] ^ crc >>> 8;
  return ~crc >>> 0;
}

function littleEndian(value, width) {
  if (value >= 256 ** width) throw new Error('The archive is too large for the ZIP format.');
  return Array.from({ length: width }, (_, index) => value >>> 8 * index & 0xff);
}

const u16 = value => littleEndian(value, 2);
const u32 = value => littleEndian(value, 4);
const record = (...fields) => Uint8Array.from(fields.flatMap(field => [...field]));

/// Local time, in steps of two seconds from 1980 on.
function dosTimeAndDate(date) {
  const time = date.getHours() << 11 | date.getMinutes() << 5 | date.getSeconds() >> 1;
  const day = Math.max(date.getFullYear() - 1980, 0) << 9 | date.getMonth() + 1 << 5 | date.getDate();
  return record(u16(time), u16(day));
}

function headersOf({ path, modified, blob, crc }, offset) {
  const name = utf8(path);
  const date = new Date(modified);
  const timestamp = record([HAS_MODIFICATION_TIME], u32(Math.floor(date / 1000)));
  const extra = record(u16(EXTENDED_TIMESTAMP), u16(timestamp.length), timestamp);
  const common = record(
    u16(VERSION), u16(NAMES_ARE_UTF8), u16(STORED), dosTimeAndDate(date),
    u32(crc), u32(blob.size), u32(blob.size), u16(name.length), u16(extra.length),
  );
  const [commentLength, disk, internalAttributes] = [u16(0), u16(0), u16(0)];
  const attributes = record(u16(0), u16(path.endsWith('/') ? FOLDER_MODE : FILE_MODE));
  return {
    local: record(u32(LOCAL_HEADER), common, name, extra),
    central: record(
      u32(CENTRAL_HEADER), u16(MADE_BY_UNIX), common, commentLength, disk, internalAttributes, attributes,
      u32(offset), name, extra,
    ),
  };
}

/// Entries are { path, modified, blob, crc }. The result refers to their blobs, and does not copy them.
export function zip(entries) {
  const parts = [];
  const centralHeaders = [];
  let offset = 0;
  for (const entry of entries) {
    const { local, central } = headersOf(entry, offset);
    parts.push(local, entry.blob);
    centralHeaders.push(central);
    offset += local.length + entry.blob.size;
  }
  const directory = new Blob(centralHeaders);
  const [disk, total, commentLength] = [u16(0), u16(entries.length), u16(0)];
  const end = record(u32(END_OF_DIRECTORY), disk, disk, total, total, u32(directory.size), u32(offset), commentLength);
  // A blob has the console's origin, so its type must never be one that a browser renders.
  return new Blob([...parts, directory, end], { type: 'application/zip' });
}
