// Keeps the keyboard's place. When the focused element is removed or hidden, a browser focuses nothing, and a screen
// reader starts again at the top. Here the nearest element around it that is still shown gets the focus instead.

const main = document.querySelector('main');
/// The element that was focused last, followed by its ancestors at that time.
let trail = [];

const isShown = element => element.isConnected && element.checkVisibility();

function rescue() {
  const [last, ...ancestors] = trail;
  if (!last || isShown(last) || ![last, document.body].includes(document.activeElement)) return;
  trail = [];
  const nearest = ancestors.find(element => element.matches('section, dialog') && isShown(element)) ?? main;
  if (!nearest.hasAttribute('tabindex')) nearest.tabIndex = -1;
  nearest.focus({ preventScroll: true });
}

addEventListener('focusin', event => { trail = event.composedPath().filter(node => node instanceof Element); });
addEventListener('pointerdown', () => { trail = []; });
new MutationObserver(rescue).observe(document.body, { subtree: true, childList: true, attributeFilter: ['hidden'] });

// A button instead of a link, because the console's URL fragment names its view.
const skip = document.getElementById('skip');
skip.hidden = false;
skip.addEventListener('click', () => main.focus());
