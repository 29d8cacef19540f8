// A user's access keys. A secret key is in the page only while its dialog is open.

import { $, addRow, badge, button, dateOf, deleteButton, element, loadCard, onClick, onSubmit, say } from './dom.js';
import { createKey, iam, listKeys } from './iam.js';
import { endpoint, serverNow } from './signing.js';

export function showKeys(card, user) {
  const form = card.querySelector('form');
  const fill = async () => {
    const keys = await listKeys(user);
    card.querySelector('tbody').replaceChildren();
    for (const key of keys) addKey(card.querySelector('tbody'), user, key, fill);
    card.querySelector('.scroll').hidden = !keys.length;
  };
  onSubmit(form, async () => {
    showSecret(await createKey(user, form.elements.duration.value || null));
    await fill();
  });
  loadCard(card, fill);
}

function stateOf({ isActive, expires }) {
  if (expires && Date.parse(expires) <= serverNow()) return badge('Expired', 'warn');
  return isActive ? badge('Active', 'good') : badge('Inactive');
}

function addKey(body, UserName, key, onChanged) {
  const target = { UserName, AccessKeyId: key.id };
  const toggle = button(key.isActive ? 'Deactivate' : 'Activate', async () => {
    if (key.isActive && !confirm(`Deactivate the access key ${key.id}? Clients that use it lose access.`)) return;
    await iam('UpdateAccessKey', { ...target, Status: key.isActive ? 'Inactive' : 'Active' });
    await onChanged();
  });
  const remove = deleteButton(`Delete the access key ${key.id}? This cannot be undone.`, async () => {
    await iam('DeleteAccessKey', target);
    await onChanged();
  });
  const cells = [element('code', {}, key.id), stateOf(key), dateOf(key.created), dateOf(key.expires) || 'Never'];
  addRow(body, cells, [toggle, remove]);
}

function showSecret({ id, secret }) {
  const values = [endpoint().origin, id, secret];
  $('new-key').querySelectorAll('code').forEach((code, index) => { code.textContent = values[index]; });
  $('new-key').showModal();
}

onClick($('new-key').querySelector('[name=copy]'), () => {
  getSelection().selectAllChildren($('new-key').querySelectorAll('code')[2]);
  // Unlike `navigator.clipboard`, this works without HTTPS.
  return document.execCommand('copy') ? 'Copied to the clipboard.' : 'Copy the selected text.';
});

$('new-key').addEventListener('close', () => {
  say($('new-key').querySelector('.status'), '');
  $('new-key').querySelectorAll('code').forEach(code => code.replaceChildren());
});
