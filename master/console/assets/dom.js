// The elements that all views are built from. Names and messages enter the page only as text nodes.

/// A longer list of errors would not be read.
const MAX_ERRORS_SHOWN = 100;
/// More errors with the same message share a line.
const MAX_REPEATS = 5;

export const $ = id => document.getElementById(id);

export function element(name, properties, ...children) {
  const created = Object.assign(document.createElement(name), properties);
  created.append(...children);
  return created;
}

export const faint = text => element('span', { className: 'faint' }, text);
export const badge = (text, tone = '') => element('span', { className: `badge ${tone}` }, text);
export const lines = texts => element('div', {}, ...texts.map(text => element('div', {}, text)));
export const icon = name => $('icons').content.querySelector(`.${name}`).cloneNode(true);
export const statusLine = () => element('p', { className: 'status', role: 'status' });
export const dateOf = text => text ? new Date(text).toLocaleString() : '';
export const count = (number, noun) => `${number.toLocaleString('en')} ${noun}${number === 1 ? '' : 's'}`;

/// Shows a fresh copy of a template. A late response for an earlier view thus changes only detached elements.
export function openView(template) {
  const view = element('div', { className: 'view' }, $(template).content.cloneNode(true));
  $('view').replaceChildren(view);
  return view;
}

/// Shows a new modal dialog, which is removed when it is closed.
export function openDialog(id, title, ...content) {
  const close = element('button', { type: 'button', autofocus: true, onclick: () => dialog.close() }, 'Close');
  // A long title scrolls, which a keyboard can do only if it gets the focus.
  const header = element('header', {}, element('h2', { tabIndex: 0 }, title), close);
  const dialog = element('dialog', { id, className: 'panel', ariaLabel: title }, header, ...content);
  dialog.addEventListener('close', () => dialog.remove());
  document.body.appendChild(dialog).showModal();
  return dialog;
}

export function say(status, text, tone = 'faint') {
  status.textContent = text;
  status.dataset.tone = tone;
}

/// Ends a read like an error, but is shown as information.
export class Notice extends Error {}

function withoutRepeats(errors) {
  const groups = [...Map.groupBy(errors, ([, message]) => message)];
  return groups.flatMap(([message, group]) => group.length <= MAX_REPEATS
    ? group
    : [[`${group[0][0]} and ${(group.length - 1).toLocaleString('en')} more`, message]]);
}

/// The outcome of an action, which stays until the next action or navigation. Errors are [name, message].
export function report(summary = '', errors = [], verdict = errors.length ? 'unavailable' : 'healthy') {
  const distinct = withoutRepeats(errors);
  const items = distinct.slice(0, MAX_ERRORS_SHOWN).map(([name, message]) =>
    element('li', {}, element('b', {}, name), ': ', message));
  if (distinct.length > items.length) items.push(element('li', {}, `and ${distinct.length - items.length} more`));
  $('report').replaceChildren(element('p', {}, summary), element('ul', { hidden: !errors.length }, ...items));
  $('report').className = `verdict ${verdict}`;
  $('report').hidden = !summary;
  if (summary) $('report').scrollIntoView({ block: 'nearest' });
}

let pendingTasks = 0;
let pendingChanges = 0;
addEventListener('beforeunload', event => pendingChanges && event.preventDefault());

/// Shows a progress cursor while the task runs.
export async function whileBusy(task) {
  document.body.classList.toggle('busy', ++pendingTasks > 0);
  try {
    return await task();
  } finally {
    document.body.classList.toggle('busy', --pendingTasks > 0);
  }
}

/// Also makes the browser ask before the page is closed.
export async function whileChanging(task) {
  pendingChanges++;
  try {
    return await whileBusy(task);
  } finally {
    pendingChanges--;
  }
}

/// Runs a read. `status` shows the text that it returns, or its error.
export async function load(status, read) {
  say(status, 'Loading…');
  try {
    say(status, await whileBusy(read) ?? '');
  } catch (error) {
    say(status, error.message, error instanceof Notice ? 'faint' : 'bad');
  }
}

/// A control loses the focus when it is disabled. It gets it back unless something else has it.
function refocus(control) {
  if (document.activeElement === document.body) control.focus({ preventScroll: true });
}

/// Runs an action. The nearest status element shows the text that it returns, or its error.
async function act(control, action) {
  const status = control.closest(':has(> .status)').querySelector(':scope > .status');
  const label = control.ariaLabel ?? control.textContent;
  const content = [...control.childNodes];
  const hadFocus = control.matches(':focus');
  control.disabled = true;
  say(status, '');
  say(control.closest('.card')?.querySelector(':scope > .status') ?? status, '');
  report();
  try {
    const progress = text => { control.textContent = text; };
    say(status, await whileChanging(() => action(progress)) ?? '', 'good');
  } catch (error) {
    if (status.isConnected) say(status, error.message, 'bad');
    else report('An action failed.', [[label, error.message]]);
  }
  control.replaceChildren(...content);
  control.disabled = false;
  if (hadFocus) refocus(control);
}

/// The action gets a function that shows its progress on the button.
export function onClick(control, action) {
  control.addEventListener('click', () => act(control, action));
  return control;
}

export function onSubmit(form, action) {
  form.addEventListener('submit', event => {
    event.preventDefault();
    act(form.querySelector('button:not([type=button])'), action);
  });
}

export const button = (text, action) => onClick(element('button', { type: 'button' }, text), action);

export function deleteButton(question, action) {
  const created = button('Delete', progress => confirm(question) ? action(progress) : undefined);
  created.className = 'danger';
  return created;
}

/// Appends a row. Cells take their class and label from the table's head; the last column has the buttons.
export function addRow(body, contents, buttons = []) {
  const status = element('div', { className: 'status', role: 'status' });
  const actions = element('div', {}, element('div', { className: 'buttons' }, ...buttons), status);
  const headings = body.closest('table').tHead.rows[0].cells;
  const cells = [...contents, actions].map((content, index) => {
    const cell = element('td', { className: headings[index].className }, content);
    cell.dataset.is = headings[index].matches('.actions') ? '' : headings[index].textContent;
    return cell;
  });
  return body.appendChild(element('tr', {}, ...cells));
}

/// Loads a listing page by page. `addPage` gets the parameters of a page and returns those of the next, or null.
export function loadPages(view, { prefix, folder }, addPage) {
  const more = view.querySelector('.more');
  let next = {};
  const loadPage = () => load(view.querySelector('.listing'), async () => {
    const hadFocus = more.matches(':focus');
    more.disabled = true;
    try {
      next = await addPage(next);
    } finally {
      more.disabled = false;
      if (hadFocus) refocus(more);
    }
    more.hidden = !next;
    if (view.querySelector('tbody tr')) return '';
    return prefix === folder ? 'Nothing here yet.' : `No name begins with ${prefix.slice(folder.length)}.`;
  });
  more.addEventListener('click', loadPage);
  return loadPage();
}

/// One line at the top of a view names the cards that are hidden.
function nameHiddenCards(view) {
  const titles = [...view.querySelectorAll('.card[hidden] > h2')].map(heading => heading.firstChild.textContent.trim());
  view.querySelector('.denied')?.remove();
  if (!titles.length) return;
  view.prepend(element('p', { className: 'denied faint' }, `Hidden, because this key may not read them: ${titles.join(', ')}.`));
}

/// Fills a card, whose controls stay hidden until `fill` succeeds: a setting that was not read is not overwritten.
///
/// A card that the key may not read is left out.
export function loadCard(card, fill) {
  return load(card.querySelector(':scope > .status'), async () => {
    try {
      await fill();
      card.hidden = card.querySelector('.content').hidden = false;
    } catch (error) {
      if (error.code !== 'AccessDenied') throw error;
      card.hidden = true;
    }
    nameHiddenCards(card.closest('.view'));
  });
}
