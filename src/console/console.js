// Local times, and refresh in place. The server renders and escapes all markup, and supplies every
// address: the scripts never build either from a user's text.

const RETRY_SECONDS = 10;

/** The offset of the browser's zone at the date `at`, as in +01:00. */
export function zoneAt(at) {
  const pad = (number) => String(Math.floor(number)).padStart(2, '0');
  const east = -at.getTimezoneOffset();
  return `${east < 0 ? '-' : '+'}${pad(Math.abs(east) / 60)}:${pad(Math.abs(east) % 60)}`;
}

/** Shows the times below `root` in the browser's zone, in a form that "From time" accepts. */
function localize(root) {
  for (const time of root.querySelectorAll('time')) {
    const at = new Date(time.dateTime);
    if (Number.isNaN(at.getTime())) continue;

    const east = -at.getTimezoneOffset();
    const local = new Date(at.getTime() + east * 60_000).toISOString().slice(0, -1);
    time.title = time.dateTime;
    time.textContent = `${local.replace('T', ' ')} ${zoneAt(at)}`;
  }
}

export function sleep(seconds) {
  return new Promise((resolve) => setTimeout(resolve, seconds * 1000));
}

/** Says why the page is out of date, or with an empty text that it no longer is. */
export function reportStale(why) {
  const text = why && `This page is out of date: ${why}`;
  const alert = document.getElementById('stale');
  if (alert.textContent !== text) alert.textContent = text;
}

/** The main element of the page at `address`. */
export async function load(address) {
  const response = await fetch(address, { signal: AbortSignal.timeout(30_000) }).catch(() => {
    throw new Error('the node does not respond.');
  });
  if (response.status === 401) throw new Error('the session has ended. Reload to sign in.');

  const page = new DOMParser().parseFromString(await response.text(), 'text/html');
  const main = page.querySelector('main#main');
  if (!main) throw new Error(`HTTP status ${response.status}.`);
  localize(main);
  return main;
}

/** Makes `old` equal to `fresh`, and leaves the nodes alone that already are. */
export function patch(old, fresh) {
  if (old.isEqualNode(fresh)) return;
  if (old.nodeName !== fresh.nodeName || old.nodeType !== Node.ELEMENT_NODE) {
    old.replaceWith(fresh);
    return;
  }

  for (const name of old.getAttributeNames()) {
    if (!fresh.hasAttribute(name)) old.removeAttribute(name);
  }
  for (const { name, value } of fresh.attributes) old.setAttribute(name, value);

  const before = [...old.childNodes];
  const after = [...fresh.childNodes];
  after.forEach((node, at) => (before[at] ? patch(before[at], node) : old.append(node)));
  before.slice(after.length).forEach((node) => node.remove());
}

function update(main, fresh) {
  for (const { id } of main.querySelectorAll('details[id][open]')) {
    fresh.querySelector(`#${id}`)?.setAttribute('open', '');
  }

  // When rows move, the focus follows its link, so that Enter never opens another one.
  const identify = (element) => element.href ?? element.parentElement?.id;
  const focused = main.querySelector('a:focus, summary:focus');
  const identity = focused && identify(focused);
  patch(main, fresh);
  if (focused && !(focused.isConnected && identify(focused) === identity)) {
    focused.blur();
    const same = [...main.querySelectorAll('a, summary')].find((e) => identify(e) === identity);
    same?.focus({ preventScroll: true });
  }
}

/** Loads the page again. While text is selected, it changes nothing. */
export async function refresh() {
  try {
    const fresh = await load(location.href);
    // A tail or a search that replaces an error page has to be started.
    if (fresh.querySelector('#tail, .search')) location.reload();
    if (!getSelection().isCollapsed) throw new Error('it is not refreshed while text is selected.');
    update(document.querySelector('main'), fresh);
    reportStale('');
    return true;
  } catch (error) {
    reportStale(error.message);
    return false;
  }
}

async function keepRefreshing(main) {
  let isCurrent = true;
  while (main.dataset.refresh) {
    await sleep(isCurrent ? Number(main.dataset.refresh) : RETRY_SECONDS);
    // A hidden tab costs the cluster nothing, and catches up when it is shown.
    while (document.hidden) await sleep(0.5);
    isCurrent = await refresh();
  }
}

localize(document);
keepRefreshing(document.querySelector('main'));
