// The list of users.

import { addRow, dateOf, deleteButton, element, load, onSubmit, openView } from './dom.js';
import { deleteUser, iam, listUsers } from './iam.js';
import { userHref } from './routes.js';

export function showUsers() {
  const view = openView('users-view');
  const form = view.querySelector('form');
  onSubmit(form, async () => {
    const UserName = form.elements.name.value.trim();
    await iam('CreateUser', { UserName });
    if (view.isConnected) location.hash = userHref(UserName);
  });
  load(view.querySelector('.listing'), async () => {
    const users = await listUsers();
    for (const user of users) addUser(view.querySelector('tbody'), user);
    view.querySelector('.scroll').hidden = !users.length;
    return users.length ? '' : 'No users yet. Access keys without a user are listed by "dulse s3 key list".';
  });
}

function addUser(body, { name, permissions, created }) {
  const remove = deleteButton(`Delete the user ${name} with all its access keys and policies?`, async () => {
    await deleteUser(name);
    row.remove();
  });
  const anchor = element('a', { href: userHref(name) }, name);
  const cells = [anchor, permissions && element('code', {}, permissions), dateOf(created)];
  const row = addRow(body, cells, [remove]);
}
