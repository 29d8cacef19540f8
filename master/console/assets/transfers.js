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
