// Says at the top of a page that the cluster is at risk or unavailable. The cluster page says so by itself.

const REFRESH_MS = 5000, LIMIT_MS = 10000;
const TONES = { warning: 'at-risk', critical: 'unavailable' };

const banner = document.getElementById('outage');

/// The headline, followed by the statement that explains it, if one does.
function describe(verdict, { headline, data, service }) {
  const title = headline.text.replace(/^./, letter => letter.toUpperCase());
  const cause = verdict === 'unavailable' ? service : [data, service].find(({ level }) => level in TONES);
  return cause ? `${title}. ${withQuotes(cause.text)}` : `${title}.`;
}

async function update() {
  if (document.hidden) return;
  try {
    const url = new URL('../cluster/health', import.meta.url);
    const response = await fetch(url, { cache: 'no-store', signal: AbortSignal.timeout(LIMIT_MS) });
    const { verdict, safety } = await response.json();
    const text = banner.querySelector('span'), description = describe(verdict, safety);
    // A screen reader announces every change.
    if (text.textContent !== description) text.textContent = description;
    // Work in progress and a start have no tone, and a healthy cluster's lack of a backup is no alarm.
    banner.className = TONES[safety.headline.level] ?? '';
    banner.hidden = verdict === 'healthy' || !banner.className;
  } catch { /* What was last known stays. */ }
}

if (!document.getElementById('health')) {
  document.addEventListener('visibilitychange', update);
  setInterval(update, REFRESH_MS);
  update();
}
