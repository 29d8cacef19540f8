// A bucket's ACL. The form shows the grants that let a group list or write, and keeps all others.

import { count, loadCard, onSubmit } from './dom.js';
import { call } from './s3.js';
import { node, setText, textOf } from './xml.js';

const GROUPS = 'http://acs.amazonaws.com/groups/global/';
const XSI = 'http://www.w3.org/2001/XMLSchema-instance';

const readAcl = bucket => call('GET', bucket, { acl: '' });
const grantsOf = acl => [...acl.querySelectorAll('Grant')];

function writeAcl(bucket, acl) {
  return call('PUT', bucket, { acl: '' }, { body: new XMLSerializer().serializeToString(acl) });
}

/// A checkbox's name is a group, and its value a permission.
function findGrant(acl, box) {
  return grantsOf(acl).find(grant =>
    textOf(grant, 'URI') === GROUPS + box.name && textOf(grant, 'Permission') === box.value);
}

function addGrant(acl, box) {
  const list = acl.querySelector('AccessControlList') ?? acl.appendChild(node('AccessControlList'));
  const grant = list.appendChild(node('Grant'));
  setText(grant, ['Grantee', 'URI'], GROUPS + box.name);
  setText(grant, ['Permission'], box.value);
  grant.querySelector('Grantee').setAttributeNS(XSI, 'xsi:type', 'Group');
}

/// Grants to single users stay.
export async function removePublicGrants(bucket) {
  const acl = await readAcl(bucket);
  const grants = grantsOf(acl).filter(grant => textOf(grant, 'URI').startsWith(GROUPS));
  grants.forEach(grant => grant.remove());
  if (grants.length) await writeAcl(bucket, acl);
}

/// Returns a function that loads the card again.
export function showAcl(card, bucket, onSaved) {
  const boxes = [...card.querySelectorAll('input')];
  const fill = async () => {
    const acl = await readAcl(bucket);
    for (const box of boxes) box.checked = box.defaultChecked = Boolean(findGrant(acl, box));
    const toOthers = grantsOf(acl).filter(grant => textOf(grant, 'ID') !== textOf(acl, 'Owner > ID'));
    const others = toOthers.length - boxes.filter(box => box.checked).length;
    card.querySelector('.kept').textContent = others ? `Kept unchanged: ${count(others, 'other grant')}.` : '';
  };
  onSubmit(card.querySelector('form'), async () => {
    const changed = boxes.filter(box => box.checked !== box.defaultChecked);
    if (changed.some(box => box.checked) && !confirm(`Grant public access to ${bucket}?`)) return '';
    const acl = await readAcl(bucket);
    for (const box of changed) {
      findGrant(acl, box)?.remove();
      if (box.checked) addGrant(acl, box);
    }
    await writeAcl(bucket, acl);
    await Promise.all([fill(), onSaved()]);
    return 'ACL saved.';
  });
  const reload = () => loadCard(card, fill);
  reload();
  return reload;
}
