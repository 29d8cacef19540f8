// The lists of users, groups and roles.

import { addRow, badge, dateOf, deleteButton, element, load, onSubmit, openView } from './dom.js';
import { createIdentity, deleteIdentity, listIdentities } from './iam.js';
import { ACCOUNT_TRUST, formatPolicy, parsePolicy } from './policies.js';
import { identityHref } from './routes.js';

const KINDS = {
  User: {
    heading: 'Built-in permissions',
    detailOf: ({ permissions }) => permissions && element('code', {}, permissions),
    consequence: 'with all its access keys and inline policies? It also leaves its groups.',
    none: 'No users yet. Access keys without a user are listed by "dulse s3 key list".',
  },
  Group: {
    heading: 'Status',
    detailOf: ({ isDisabled }) => isDisabled ? '' : badge('Enabled', 'good'),
    consequence: 'with its inline policies? It must have no members. Sessions from single sign-on lose its '
      + 'policies, also those that deny.',
    none: 'No groups yet. A group gives its policies to all its members.',
  },
  Role: {
    heading: 'Description',
    detailOf: ({ description }) => description,
    consequence: 'with its inline policies? All its sessions end.',
    none: 'No roles yet. A role gives its policies to temporary credentials.',
  },
};

function offerCreation(view, kind) {
  const form = view.querySelector('form'), noun = kind.toLowerCase();
  const trust = view.querySelector('textarea');
  form.id = `create-${noun}`;
  form.elements.name.placeholder = form.elements.name.ariaLabel = `New ${noun} name`;
  form.querySelector('button').textContent = `Create ${noun}`;
  trust.value = formatPolicy(ACCOUNT_TRUST);
  trust.closest('details').hidden = kind !== 'Role';
  onSubmit(form, async () => {
    const identity = { kind, name: form.elements.name.value.trim() };
    await createIdentity(identity, kind === 'Role' ? parsePolicy(trust.value) : null);
    if (view.isConnected) location.hash = identityHref(identity);
  });
}

export function showIdentities({ kind }) {
  const view = openView('identities-view');
  offerCreation(view, kind);
  view.querySelector('th.text').textContent = KINDS[kind].heading;
  load(view.querySelector('.listing'), async () => {
    const identities = await listIdentities(kind);
    for (const identity of identities) addIdentity(view.querySelector('tbody'), identity);
    view.querySelector('.scroll').hidden = !identities.length;
    return identities.length ? '' : KINDS[kind].none;
  });
}

function addIdentity(body, identity) {
  const { kind, name, created, isDisabled } = identity;
  const remove = deleteButton(`Delete the ${kind.toLowerCase()} ${name} ${KINDS[kind].consequence}`, async () => {
    await deleteIdentity(identity);
    row.remove();
  });
  const anchor = element('a', { href: identityHref(identity) }, name);
  const detail = KINDS[kind].detailOf(identity);
  const state = isDisabled ? element('span', {}, badge('Disabled', 'warn'), ' ', detail) : detail;
  const row = addRow(body, [anchor, state, dateOf(created)], [remove]);
}
