// S3's XML documents: reading them, editing them in place and writing them back without loss.

const NAMESPACE = 'http://s3.amazonaws.com/doc/2006-03-01/';

/// The root element, or null if the text is not XML.
export function parseXml(text) {
  // A parser turns a literal carriage return into a line feed, which would change a prefix.
  const exact = text.trim().replaceAll('\r', '&#13;');
  if (!exact) return null;
  const parsed = new DOMParser().parseFromString(exact, 'text/xml');
  return parsed.querySelector('parsererror') ? null : parsed.documentElement;
}

export const textOf = (parent, selector) => parent?.querySelector(selector)?.textContent ?? '';

/// Children are elements or text.
export function node(name, ...children) {
  const created = document.createElementNS(NAMESPACE, name);
  created.append(...children);
  return created;
}

export const childOf = (parent, name) => [...parent.children].find(child => child.localName === name);

/// Sets the text at a path of element names. Empty text removes the element, and the parents that become empty.
export function setText(parent, [name, ...rest], text) {
  const child = childOf(parent, name) ?? parent.appendChild(node(name));
  if (rest.length) setText(child, rest, text);
  else child.textContent = text;
  if (!child.hasChildNodes()) child.remove();
}

/// For documents without attributes. Unlike XMLSerializer, it keeps a carriage return.
export function serialize(element) {
  const content = element.children.length
    ? [...element.children].map(serialize).join('')
    : element.textContent.replace(/[&<>\r\n\t]/g, c => `&#${c.charCodeAt(0)};`);
  return `<${element.localName}>${content}</${element.localName}>`;
}

/// XML 1.0 has no way to write most control characters.
export const fitsXml = text => !/[\0-\x08\x0b\x0c\x0e-\x1f\ufffe\uffff]/.test(text);
