// Previews of stored content, for the console and the Files page.
//
// Stored bytes enter the page only as a text node, or through an image or media element. None of those runs scripts.

import { say } from './dom.js';

const MAX_TEXT_BYTES = 64 * 1024;

/// The charset in a Content-Type, or null.
export const charsetIn = headers => headers.get('content-type')?.match(/;\s*charset="?([\w-]+)/i)?.[1] ?? null;

/// UTF-8, unless the response names another charset that the browser knows.
function decoderOf({ headers }) {
  try {
    return new TextDecoder(charsetIn(headers) ?? 'utf-8');
  } catch {
    return new TextDecoder();
  }
}

/// Stops at the limit by itself, because a range does not bound what compressed content expands to.
export async function readText(response) {
  const reader = response.body.getReader(), decoder = decoderOf(response);
  let text = '', left = MAX_TEXT_BYTES;
  for (;;) {
    const { done, value } = await reader.read();
    if (done) return { text: text + decoder.decode(), isWhole: true };
    text += decoder.decode(value.subarray(0, left), { stream: true });
    left -= value.length;
    if (left < 0) break;
  }
  await reader.cancel();
  return { text, isWhole: false };
}

/// Shows the start of a response's body in `place`. Returns a notice if there is more.
export async function showText(place, response) {
  const { text, isWhole } = await readText(response);
  Object.assign(place, { textContent: text, hidden: false });
  return isWhole ? '' : `These are the first ${bytes(MAX_TEXT_BYTES)}.`;
}

/// Replaces an image, video or audio element that fails with a message.
export function watchMedia(media, status) {
  const fail = () => {
    media.hidden = true;
    say(status, `No preview: this browser cannot decode the file, or cannot reach ${new URL(media.src).origin}.`, 'bad');
  };
  media.addEventListener('error', fail);
  // An image may have failed before this script ran.
  if (media.complete) media.decode().catch(fail);
}
