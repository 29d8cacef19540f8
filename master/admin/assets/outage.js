// Says at the top of a page that some data cannot be read or written. The cluster page says so by itself.

const REFRESH_MS = 5000, LIMIT_MS = 10000;

const banner = document.getElementById('outage');

async function update() {
  if (document.hidden) return;
  try {
    const response = await fetch('/cluster/health', { cache: 'no-store', signal: AbortSignal.timeout(LIMIT_MS) });
    const { verdict, safety } = await response.json();
    const text = banner.querySelector('span');
    // A screen reader announces every change.
    if (text.textContent !== safety.service.text) text.textContent = safety.service.text;
    banner.hidden = verdict !== 'unavailable';
  } catch { /* What was last known stays. */ }
}

if (!document.getElementById('health')) {
  document.addEventListener('visibilitychange', update);
  setInterval(update, REFRESH_MS);
  update();
}
