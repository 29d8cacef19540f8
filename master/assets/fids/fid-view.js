// The page of one file: its preview, and its deletion. Both go straight to the file's volume server.

import { $, dateOf, say, whileChanging } from './dom.js';
import { copiesLink } from './fid-copy.js';
import { forget } from './fid-memory.js';
import { showText, watchMedia } from './preview.js';

const { fid, isMissing } = $('fids').dataset;
const link = $('file-url');
const forgetThis = () => forget(upload => upload.fid === fid);

async function send(url, options) {
  try {
    return await fetch(url, { cache: 'no-store', ...options });
  } catch {
    throw new Error(`this browser cannot reach ${new URL(url, location).origin}. Check that server's --public-url`);
  }
}

/// A proxy for downloads may refuse the method, which looks like no response if it has another origin.
async function sendDeletion() {
  const { directUrl } = $('delete').dataset, options = { method: 'DELETE' };
  if (!directUrl) return send(link.href, options);
  const response = await send(link.href, options).catch(() => null);
  return response && ![403, 405].includes(response.status) ? response : send(directUrl, options);
}

/// A proxy's error is not JSON.
const bodyOf = response => response.json().catch(() => ({}));
const errorOf = (response, body) => new Error(body.error ?? `the server returned status ${response.status}`);

async function previewText(place, status) {
  try {
    const response = await send(link.href);
    if (!response.ok) throw errorOf(response, await bodyOf(response));
    say(status, await showText(place, response));
  } catch (error) {
    say(status, `No preview: ${error.message}.`, 'bad');
  }
}

async function remove() {
  const response = await sendDeletion(), body = await bodyOf(response);
  const wasGone = response.status === 404 && body.size === 0;
  if (response.status !== 202 && !wasGone) throw errorOf(response, body);
  forgetThis();
  $('file').remove();
  $('file-actions').remove();
  say($('file-status'), wasGone ? 'The file was already deleted.' : 'The file is deleted.', 'good');
}

function offerDeletion(button) {
  button.hidden = false;
  button.addEventListener('click', async () => {
    if (!confirm(`Permanently delete ${document.querySelector('h1').textContent}?`)) return;
    button.disabled = true;
    await whileChanging(remove).catch(error => say($('file-status'), `Cannot delete the file: ${error.message}.`, 'bad'));
    button.disabled = false;
  });
}

if (isMissing !== undefined) forgetThis();
if (link) {
  const status = $('preview').querySelector('.status');
  const text = $('preview').querySelector('pre'), media = $('preview').querySelector('img, video, audio');
  if (text) previewText(text, status);
  if (media) watchMedia(media, status);
  if ($('modified')) $('modified').textContent = dateOf($('modified').textContent);
  if ($('delete')) offerDeletion($('delete'));
  copiesLink($('copy'), link).hidden = false;
}
