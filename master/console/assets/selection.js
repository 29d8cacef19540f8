// The checkboxes of a listing, and the toolbar that acts on the selected rows.

import { element, icon, onClick } from './dom.js';

export class Selection {
  #toolbar;
  #all;
  /// Each checkbox with its item, in the order of the rows.
  #items = new Map();
  /// Where a range that is selected with Shift begins.
  #anchor = null;

  constructor(toolbar) {
    this.#toolbar = toolbar;
    this.#all = toolbar.querySelector('input');
    this.#all.addEventListener('change', () => {
      for (const box of this.#items.keys()) box.checked = this.#all.checked;
      this.#update();
    });
  }

  /// The content of a name cell: the item's checkbox and icon, then `content`.
  cell(item, label, ...content) {
    const box = element('input', { type: 'checkbox', ariaLabel: `Select ${label}` });
    box.addEventListener('click', event => {
      if (event.shiftKey && this.#items.has(this.#anchor)) this.#extendTo(box);
      this.#anchor = box;
      this.#update();
    });
    this.#items.set(box, item);
    this.#all.disabled = false;
    this.#all.indeterminate ||= this.#all.checked;
    const symbol = icon(item.isFolder ? 'folder' : 'file');
    return element('div', { className: 'name' }, box, symbol, element('span', {}, ...content));
  }

  removeRow(row) {
    this.#items.delete(row.querySelector('input'));
    row.remove();
    this.#update();
  }

  /// The action gets the selected items and a function that shows its progress.
  onAction(name, action) {
    onClick(this.#toolbar.querySelector(`[name=${name}]`), progress => action(this.#selected(), progress));
  }

  #selected() {
    return [...this.#items].filter(([box]) => box.checked).map(([, item]) => item);
  }

  #extendTo(box) {
    const boxes = [...this.#items.keys()];
    const ends = [boxes.indexOf(this.#anchor), boxes.indexOf(box)];
    for (const other of boxes.slice(Math.min(...ends), Math.max(...ends) + 1)) other.checked = box.checked;
  }

  #update() {
    const selected = this.#selected().length;
    this.#all.checked = selected > 0 && selected === this.#items.size;
    this.#all.indeterminate = selected > 0 && !this.#all.checked;
    this.#toolbar.querySelector('fieldset').disabled = !selected;
    this.#toolbar.querySelector('output').textContent = selected ? `${selected.toLocaleString('en')} selected` : '';
  }
}
