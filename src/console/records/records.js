// The record viewer: folded and colored JSON, long searches and the live tail. A record's text only
// ever becomes text nodes.

import { load, patch, reportStale, sleep, zoneAt } from './console.js';

const TAIL_SECONDS = 1;
const TAIL_ROWS_MAX = 1000;
const RETRY_SECONDS = 2;
/** A date, with the year first or after dots, and perhaps a time of day. */
const WITHOUT_ZONE = /^(?:(\d{4})[-/]?(\d\d?)[-/]?(\d\d?)|(\d\d?)\. *(\d\d?)\. *(\d{4}))(?:(?:T| +)(\d\d?)[\d:.,]*)?$/i;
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

/** Adds the next part of a search. Its totals and its position move together with its records. */
function addResults(main) {
  if (!main.querySelector('#status')) {
    throw new Error(main.querySelector(':scope > p')?.textContent ?? 'the search failed.');
  }
  for (const part of ['#status', '#rest', '#warnings', 'footer']) {
    patch(document.querySelector(part), main.querySelector(part));
  }
  document.querySelector('.records').append(...main.querySelector('.records').children);
  foldOpenRecords();
}

/** Continues a search, one request at a time, for as long as the server names a next one. */
async function search(controls) {
  const status = document.querySelector('#status');
  const [button, progress] = controls.children;
  let isStopped = false;
  button.addEventListener('click', () => {
    isStopped = !isStopped;
    button.textContent = isStopped ? 'Resume' : 'Stop';
  });
  controls.hidden = false;

  while (status.dataset.next) {
    const { read, left, next } = status.dataset;
    progress.value = Number(read) / (Number(read) + Number(left));
    while (isStopped) await sleep(0.1);
    try {
      const main = await load(next);
      if (!isStopped) addResults(main);
      reportStale('');
    } catch (error) {
      reportStale(error.message);
      await sleep(RETRY_SECONDS);
    }
  }
  controls.remove();
}

/** Times are typed in the zone in which they are shown. To the server, one without a zone is UTC. */
function typeLocally(input) {
  const addZone = (zoneOf) => {
    const text = input.value.trim();
    const parts = /\D/.test(text) && text.match(WITHOUT_ZONE);
    if (!parts) return;

    const [year, month, day] = parts[1] ? parts.slice(1, 4) : parts.slice(4, 7).reverse();
    const zone = zoneOf(new Date(year, month - 1, day, parts[7] ?? 0));
    input.value = `${text}${parts[7] ? '' : ' 00:00'} ${zone}`;
  };
  if (input.value === input.defaultValue) addZone(() => 'UTC');
  input.form.addEventListener('submit', () => addZone(zoneAt));

  const label = input.previousSibling;
  label.data = label.data.replace('UTC', Intl.DateTimeFormat().resolvedOptions().timeZone);
}

document.addEventListener('toggle', foldOpenRecords, true);
foldOpenRecords();
document.querySelectorAll('#tail').forEach(follow);
document.querySelectorAll('#searching').forEach(search);
document.querySelectorAll('input[name=time], input[name=until]').forEach(typeLocally);
