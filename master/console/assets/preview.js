// Previews of stored content, for the console and the Files page.
//
// Stored bytes enter the page only as a text node, or through an image or media element. None of those runs scripts.

import { say } from './dom.js';

const MAX_TEXT_BYTES = 64 * 1024;

/// Stops at the limit by itself, because a range does not bound what compressed content expands to.
async function readText(response) {
  const reader = response.body.getReader(), decoder = new TextDecoder();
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
