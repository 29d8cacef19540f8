// The Files page: the uploads of this browser, and one field that finds them by name or opens any fid.

import { $, badge, count, dateOf, element, say } from './dom.js';
import { copiesLink } from './fid-copy.js';
import { forgetAll, markDeleted, remember, remembered } from './fid-memory.js';
import { acceptUploads } from './fid-upload.js';

/// A guess. The master decides.
const LIKE_FID = /(^|\/)\d+(,|%2c|\/)[0-9a-f]{9}/i;

const list = $('uploaded').querySelector('ul');
const field = $('lookup').elements.fid;
const matches = () => [...list.children].filter(row => !row.hidden);

/// It opens the dialog of actions.js.
function undoButton(fid, name) {
  const button = element('button', { type: 'button', title: `Undelete ${name}` }, 'Undo');
  Object.assign(button.dataset, { action: 'undelete', fid });
  if ('isOwner' in $('fids').dataset) button.dataset.isOwner = '';
  return button;
}

function rowOf({ fid, fileUrl, name, size, at, isDeleted }) {
  const link = element('a', { className: 'file-url', href: `//${fileUrl}`, rel: 'noreferrer' }, fileUrl);
  const button = isDeleted ? undoButton(fid, name) : copiesLink(element('button', { type: 'button' }, 'Copy URL'), link);
  const detail = isDeleted ? badge('Deleted', 'warn') : link;
  const row = element('li', {},
    element('a', { className: 'file-name', href: `fids?${new URLSearchParams({ fid })}` }, element('bdi', {}, name)),
    element('span', { className: 'file-detail' }, detail, element('span', { className: 'faint' }, `${bytes(size)} · ${dateOf(at)}`)),
    element('span', { className: 'buttons' }, button));
  row.dataset.text = `${name} ${link.href}`.toLowerCase();
  return row;
}

function filter() {
  const words = field.value.toLowerCase().split(/\s+/);
  for (const row of list.children) row.hidden = !words.every(word => row.dataset.text.includes(word));
  const all = list.children.length, found = matches().length;
  $('uploaded').hidden = !all;
  $('uploaded').querySelector('small').textContent = `${found < all ? `${found} of ` : ''}${count(all, 'file')}`;
}

function showRemembered() {
  list.replaceChildren(...remembered().map(rowOf));
  filter();
}

field.placeholder = 'Name, fid or fileUrl';
field.addEventListener('input', () => {
  say($('list-status'), '');
  filter();
});

$('lookup').addEventListener('submit', event => {
  const found = matches();
  if (LIKE_FID.test(field.value.trim()) && found.length !== 1) return;
  event.preventDefault();
  if (found.length === 1) found[0].querySelector('.file-name').click();
  else if (found.length) found[0].querySelector('.file-name').focus();
  else say($('list-status'), 'No upload from this browser has that name. Open other files by their fid or fileUrl.', 'bad');
});

$('clear').addEventListener('click', () => {
  if (!confirm('Clear this list? The files stay stored, but cannot be found without their fids.')) return;
  forgetAll();
  showRemembered();
});

acceptUploads(upload => {
  list.prepend(rowOf(upload));
  field.value = '';
  filter();
  if (!remember(upload)) say($('list-status'), 'This browser cannot remember the list: copy the URLs now.', 'bad');
});

document.addEventListener('action-done', ({ detail: { action, message } }) => {
  markDeleted(action.fid, false);
  showRemembered();
  say($('list-status'), message, 'good');
  $('action').close();
});

// Another tab, or the page of a file that the user comes back from, may have changed the list.
addEventListener('storage', showRemembered);
addEventListener('pageshow', ({ persisted }) => persisted && showRemembered());
showRemembered();
