// The rows of running and failed transfers, for the console and the Files page.

import { element } from './dom.js';

const button = (text, onclick) => element('button', { type: 'button', onclick }, text);

function rowOf(name, detail, ...buttons) {
  const title = element('bdi', { className: 'file-name' }, name);
  return element('li', {}, title, detail, element('span', { className: 'buttons' }, ...buttons));
}

/// The row, and a function that shows how many of all bytes are transferred.
export function progressRow(name, initialState, cancel) {
  const bar = element('progress', { className: 'good', value: 0, ariaLabel: 'Progress' });
  const state = element('span', { className: 'faint' }, initialState);
  const row = rowOf(name, element('span', { className: 'file-detail' }, bar, state), button('Cancel', cancel));
  const showProgress = (done, all) => {
    bar.value = done / (all || 1);
    state.textContent = done < all ? `${bytes(done)} of ${bytes(all)}` : 'Storing…';
  };
  return { row, showProgress };
}

/// It stays until it is dismissed. `retry` is absent if another attempt would fail too.
export function failureRow(name, text, retry) {
  const buttons = [button('Dismiss', () => row.remove())];
  if (retry) buttons.unshift(button('Retry', () => { row.remove(); retry(); }));
  const row = rowOf(name, element('span', { className: 'file-detail bad', role: 'alert' }, text), ...buttons);
  return row;
}

/// The failures among `total` transfers that began together. Those with the same message share a row in `list`.
export class Failures {
  #byText = new Map();

  /// `retry` gets the items of one row.
  constructor(list, total, retry) {
    Object.assign(this, { list, total, retry });
  }

  add(name, text, item) {
    const { row, items } = this.#byText.get(text) ?? {};
    if (!row?.isConnected) return this.#addRow(name, text, [item]);
    items.push(item);
    // A new row would lose a click or the focus, and a screen reader would repeat its alert for every file.
    row.querySelector('.file-name').textContent = `${items.length} of ${this.total} files`;
    row.querySelector('button').textContent = 'Retry all';
  }

  #addRow(name, text, items) {
    const row = this.list.appendChild(failureRow(name, text, () => this.retry(items)));
    this.#byText.set(text, { row, items });
  }
}
