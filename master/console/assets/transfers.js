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
export function failureRow(name, text, retry, label = 'Retry') {
  const buttons = [button('Dismiss', () => row.remove())];
  if (retry) buttons.unshift(button(label, () => { row.remove(); retry(); }));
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
    const earlier = this.#byText.get(text);
    const isShown = earlier?.row.isConnected;
    const items = isShown ? earlier.items : [];
    items.push(item);
    const retry = () => this.retry(items);
    const row = isShown
      ? failureRow(`${items.length} of ${this.total} files`, text, retry, 'Retry all')
      : failureRow(name, text, retry);
    if (isShown) earlier.row.replaceWith(row);
    else this.list.append(row);
    this.#byText.set(text, { row, items });
  }
}
