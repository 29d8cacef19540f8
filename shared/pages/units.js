// How the scripts of all pages write sizes and messages. `Frame` does the same for templates.
'use strict';

function bytes(value) {
  const units = ['B', 'KB', 'MB', 'GB', 'TB', 'PB'];
  let unit = 0;
  for (; Math.abs(value) >= 1024 && unit < units.length - 1; unit++) value /= 1024;
  return `${value >= 100 ? Math.round(value) : +value.toPrecision(3)} ${units[unit]}`;
}

/// Messages are written for the command line, where a size has no space.
const withSpacedSizes = message => message.replace(/(?<=^|[\s(])([\d.]+)([KMGTP]?B)(?=$|[\s),;:.])/g, '$1 $2');

/// Messages have their commands between backticks, which a page shows as code, or in plain text as quotes.
const withQuotes = message => message.replace(/`([^`]*)`/g, '“$1”');
