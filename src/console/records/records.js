// The record viewer: folded and colored JSON, and the live tail. A record's text only ever becomes
// text nodes.

import { load, patch, reportStale, sleep } from './console.js';

const TAIL_SECONDS = 1;
const TAIL_ROWS_MAX = 1000;
const TOKEN = /("(?:[^"\\]|\\.)*")(:)?|true|false|null|-?\d[\d.eE+-]*/g;

function element(tag, className, text = '') {
  return Object.assign(document.createElement(tag), { className, textContent: text });
}

function appendColored(parent, text) {
  let end = 0;
  for (const { 0: token, 1: string, 2: colon, index } of text.matchAll(TOKEN)) {
    const kind = (colon && 'name') || (string && 'string') || 'literal';
    parent.append(text.slice(end, index), element('span', kind, token));
    end = index + token.length;
  }
  parent.append(text.slice(end));
}

/** Goes by the lines that the server has indented, because JSON.parse would round large numbers. */
function fold(pre) {
  const lines = pre.textContent.split('\n');
  const parents = [pre];
  pre.className = 'folded';
  pre.replaceChildren();

  lines.forEach((line, at) => {
    const text = line.trimStart();
    parents.at(-1).append(at ? '\n' : '', ' '.repeat(line.length - text.length));
    if (/^[\]}]/.test(text) && parents.length > 1) parents.pop();

    const opens = /[[{]$/.test(text);
    appendColored(parents.at(-1), opens ? text.slice(0, -1) : text);
    if (!opens) return;

    const bracket = element('button', 'bracket', text.at(-1));
    const children = element('span', 'children');
    bracket.setAttribute('aria-expanded', 'true');
    bracket.setAttribute('aria-label', `Fold ${text}`);
    bracket.addEventListener('click', () => {
      children.hidden = !children.hidden;
      bracket.setAttribute('aria-expanded', String(!children.hidden));
    });
    parents.at(-1).append(bracket, children);
    parents.push(children);
  });
}

function foldOpenRecords() {
  document.querySelectorAll('details[open] pre.json').forEach(fold);
}

/** Adds a response of the tail. Its position moves only together with its records and gaps. */
function extend(tail, main) {
  const fresh = main.querySelector('#tail');
  if (!fresh) throw new Error(main.querySelector(':scope > p')?.textContent ?? 'the tail failed.');
  tail.dataset.next = fresh.dataset.next;
  patch(document.querySelector('#warnings'), main.querySelector('#warnings'));
  patch(document.querySelector('footer'), main.querySelector('footer'));

  const list = tail.querySelector('.records');
  list.prepend(...fresh.querySelector('.records').children);
  while (list.children.length > TAIL_ROWS_MAX) {
    list.lastElementChild.remove();
    document.querySelector('#trimmed').hidden = false;
  }
}

async function follow(tail) {
  const button = document.querySelector('#pause');
  let isPaused = false;
  const pause = (wanted) => {
    isPaused = wanted;
    button.textContent = isPaused ? 'Resume' : 'Pause';
    const state = document.querySelector('#state');
    state.textContent = isPaused ? 'Paused' : 'Live';
    state.classList.toggle('paused', isPaused);
  };
  button.hidden = false;
  button.addEventListener('click', () => pause(!isPaused));
  // A record that is being read must not scroll away.
  tail.addEventListener('toggle', (event) => event.target.open && pause(true), true);

  for (;;) {
    await sleep(TAIL_SECONDS);
    if (isPaused) continue;
    try {
      const main = await load(tail.dataset.next);
      if (!isPaused) extend(tail, main);
      reportStale('');
    } catch (error) {
      reportStale(error.message);
    }
  }
}

document.addEventListener('toggle', foldOpenRecords, true);
foldOpenRecords();
document.querySelectorAll('#tail').forEach(follow);
