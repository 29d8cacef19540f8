// A button that copies a link's URL.

const SHOWN_MS = 1500;

/// Browsers have `navigator.clipboard` only on HTTPS and localhost.
function copyThroughEvent(text) {
  const fill = event => {
    event.clipboardData.setData('text/plain', text);
    event.preventDefault();
  };
  document.addEventListener('copy', fill);
  const isCopied = document.execCommand('copy');
  document.removeEventListener('copy', fill);
  return isCopied;
}

async function copy(text) {
  try {
    await navigator.clipboard.writeText(text);
    return true;
  } catch {
    return copyThroughEvent(text);
  }
}

export function copiesLink(button, link) {
  const label = button.textContent;
  button.addEventListener('click', async () => {
    if (!await copy(link.href)) return void prompt('Copy this URL:', link.href);
    button.textContent = 'Copied';
    setTimeout(() => { button.textContent = label; }, SHOWN_MS);
  });
  return button;
}
