// The page of one file: its preview, straight from its volume server, and the outcome of its delete or undelete.

import { $, dateOf, say } from './dom.js';
import { copiesLink } from './fid-copy.js';
import { markDeleted } from './fid-memory.js';
import { showText, watchMedia } from './preview.js';

const { fid, isMissing } = $('fids').dataset;
const link = $('file-url');

async function send(url) {
  try {
    return await fetch(url, { cache: 'no-store' });
  } catch {
    throw new Error(`this browser cannot reach ${new URL(url, location).origin}. Check that server's --public-url`);
  }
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
    say(status, `No preview: ${withQuotes(error.message)}.`, 'bad');
  }
}

function offerUndo() {
  markDeleted(fid, true);
  $('undo').hidden = false;
}

/// The dialog of actions.js has deleted the file, or brought it back.
function showOutcome({ detail: { action, message } }) {
  if (action.do === 'undelete') return location.reload();
  offerUndo();
  $('file').remove();
  $('file-actions').remove();
  say($('file-status'), message, 'good');
  $('action').close();
}

document.addEventListener('action-done', showOutcome);
if (isMissing !== undefined) offerUndo();
if (link) {
  markDeleted(fid, false);
  const status = $('preview').querySelector('.status');
  const text = $('preview').querySelector('pre'), media = $('preview').querySelector('img, video, audio');
  if (text) previewText(text, status);
  if (media) watchMedia(media, status);
  if ($('modified')) $('modified').textContent = dateOf($('modified').textContent);
  $('delete').hidden = false;
  copiesLink($('copy'), link).hidden = false;
}
