// SHA-256 and HMAC. Browsers provide their own only to pages of https and localhost.

const ROUNDS = [], START = [];
for (let n = 2; ROUNDS.length < 64; n++) {
  let isPrime = true;
  for (let d = 2; d * d <= n; d++) if (n % d === 0) isPrime = false;
  const fraction = root => ((root - Math.floor(root)) * 2 ** 32) | 0;
  if (isPrime && START.length < 8) START.push(fraction(Math.sqrt(n)));
  if (isPrime) ROUNDS.push(fraction(Math.cbrt(n)));
}

const turn = (word, by) => (word >>> by) | (word << (32 - by));

export function sha256(data) {
  const padded = new Uint8Array((data.length + 72) & ~63);
  padded.set(data);
  padded[data.length] = 0x80;
  const view = new DataView(padded.buffer);
  view.setUint32(padded.length - 4, data.length * 8);
  let sum = START;
  for (let at = 0; at < padded.length; at += 64) {
    const words = [];
    let [a, b, c, d, e, f, g, h] = sum;
    for (let i = 0; i < 64; i++) {
      if (i < 16) words[i] = view.getInt32(at + 4 * i);
      else {
        const x = words[i - 15], y = words[i - 2];
        const low = turn(x, 7) ^ turn(x, 18) ^ (x >>> 3), high = turn(y, 17) ^ turn(y, 19) ^ (y >>> 10);
        words[i] = (words[i - 16] + low + words[i - 7] + high) | 0;
      }
      const one = h + (turn(e, 6) ^ turn(e, 11) ^ turn(e, 25)) + ((e & f) ^ (~e & g)) + ROUNDS[i] + words[i];
      const two = (turn(a, 2) ^ turn(a, 13) ^ turn(a, 22)) + ((a & b) ^ (a & c) ^ (b & c));
      [a, b, c, d, e, f, g, h] = [(one + two) | 0, a, b, c, (d + one) | 0, e, f, g];
    }
    sum = [a, b, c, d, e, f, g, h].map((word, i) => (word + sum[i]) | 0);
  }
  const bytes = new DataView(new ArrayBuffer(32));
  sum.forEach((word, i) => bytes.setInt32(4 * i, word));
  return new Uint8Array(bytes.buffer);
}

export const utf8 = text => new TextEncoder().encode(text);
export const hex = bytes => Array.from(bytes, byte => byte.toString(16).padStart(2, '0')).join('');
const join = (a, b) => Uint8Array.of(...a, ...b);

export function hmac(key, text) {
  const block = new Uint8Array(64);
  block.set(key.length > 64 ? sha256(key) : key);
  return sha256(join(block.map(byte => byte ^ 0x5c), sha256(join(block.map(byte => byte ^ 0x36), utf8(text)))));
}
