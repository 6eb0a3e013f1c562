// Edits the files that a stack was last deployed with, and deploys them again.

/** @import {Service} from '../types.js' */
/** @import {Action, Field, Values} from './action.js' */

import { run } from '../command.js';
import { hasFailed } from '../preview.js';
import { PROXY, deploymentsOf, isUnfinished, nameInFile } from '../stacks.js';
import { find, swarm } from '../swarm.js';
import { textDifference } from '../text-difference.js';
import { capitalized } from '../words.js';
import { flag } from './action.js';
import { LOGIN_FIELDS, PRUNE_FIELD, deployAction, loginFile } from './deploy.js';
import { entriesOf } from './sites.js';

/**
 * As `skep stack files` prints them.
 * @typedef {{Deployment: number, Kind: string, Files: {Path: string, Content: string, IsCompose: boolean}[],
 *   Variables: string[], Withheld: string[], HasValues: boolean, Reused: string[], ChangedSince: boolean}} Kept
 */

/** The upload with the variables. A project may have a `.env` of its own. */
const VARIABLES_FILE = 'variables.env';

/** The command's warning about the kept files. The editor knows more: what it has added, and when it was opened. */
const CHANGED_WARNING = /^Warning: the services of \S+ have changed since deployment/;

/** The lines of a dry run that only take a host name from a service. */
const NAME_CHANGE = /^~ service |^ +[-~] (Labels\.skep\.https: |TaskTemplate\.Networks: .*"skep-proxy[_"])/;

/** A line of a `.env` file that gives exactly this value. @param {string} name @param {string} value */
export const envLine = (name, value) => `${name}="${value.replace(/["\\]/g, '\\$&').replaceAll('$', '$$$$')}"`;

/**
 * A YAML document with the host names that these services have and the files lack. Compose merges it with the documents
 * before it, so the user's text needs no parser here. Empty if no name is missing.
 * @param {Kept} kept
 * @param {Service[]} services
 */
export function missingNames(kept, services) {
  const text = kept.Files.map(({ Content: content }) => content).join('\n');
  // The names behind a variable are unknown.
  if (/skep\.https["']?\s*[:=].*\$/.test(text)) return '';
  const plain = (/** @type {string} */ entry) => entry.toLowerCase().replace(/\/$/, '');
  const words = new Set(text.split(/[\s,="'[\]{}]+/).map(plain));
  const named = services.filter(
    (service) =>
      text.includes(nameInFile(service)) &&
      entriesOf(service).some((entry) => !words.has(plain(entry)) && !entry.endsWith('…')) &&
      // Without its password or its other options, the name must not stay either.
      Object.keys(service.labels).every((label) => !label.startsWith('skep.https-') || text.includes(label)),
  );
  /** `skep up` adds the proxy's network itself. A list of networks replaces the default one. @param {Service} service */
  const networks = (service) => {
    const isOn = (/** @type {string} */ name) => service.networks.includes(find(swarm.tables.network, name)?.id ?? '');
    if (kept.Kind !== 'stack' || !isOn(PROXY)) return [];
    return [`    networks: [${isOn(`${service.stack}_default`) ? 'default, ' : ''}${PROXY}]`];
  };
  if (!named.length) return '';
  return [
    '---',
    '# Host names that were set outside of this file.',
    'services:',
    ...named.flatMap((service) => [
      `  ${nameInFile(service)}:`,
      ...networks(service),
      '    deploy:',
      '      labels:',
      `        skep.https: ${entriesOf(service).join(', ')}`,
    ]),
    ...(named.flatMap(networks).length ? ['networks:', `  ${PROXY}: {external: true}`] : []),
    '',
  ].join('\n');
}

/** @param {Kept} kept @param {string} addition to the last Compose file @returns {Field[]} */
function fieldsOf(kept, addition) {
  const last = kept.Files.findLast((file) => file.IsCompose);
  const more = { value: '', optional: true, group: 'More variables and files' };
  return [
    ...kept.Files.map((file) => ({
      name: `file ${file.Path}`,
      label: file.Path,
      type: 'document',
      value: file === last && addition ? `${file.Content.trimEnd()}\n${addition}` : file.Content,
      rows: file === kept.Files[0] ? 18 : 9,
      group: file.IsCompose ? '' : 'Included files',
    })),
    ...kept.Variables.map((name) => ({
      name: `variable ${name}`,
      label: name,
      hint: kept.HasValues ? 'variable; empty keeps its value' : 'variable',
      type: 'text',
      value: '',
      optional: true,
      isNarrow: true,
    })),
    ...kept.Withheld.map((path) => ({
      name: `file ${path}`,
      label: path,
      hint: kept.HasValues ? 'hidden; empty keeps its content' : 'was not kept; paste or upload it',
      type: 'document',
      value: '',
      rows: 4,
      optional: true,
    })),
    PRUNE_FIELD,
    { ...more, name: 'env', label: 'Variables', hint: 'as in .env', type: 'document' },
    { ...more, name: 'others', label: 'New or changed files', hint: 'configs, secrets, env_file', type: 'files' },
    ...LOGIN_FIELDS,
  ];
}

/**
 * The files that differ from the kept ones, by their paths.
 * @param {Kept} kept
 * @param {Values} values
 * @param {Record<string, Uint8Array>} uploads
 */
function changedFiles(kept, values, uploads) {
  // A browser does not tell the folder of a file.
  const pathOf = (/** @type {string} */ name) => {
    const paths = [...kept.Reused, ...kept.Withheld].filter((path) => path.split('/').at(-1) === name);
    return paths.length === 1 ? paths[0] : name;
  };
  const texts = [...kept.Files, ...kept.Withheld.map((path) => ({ Path: path, Content: '' }))];
  return Object.fromEntries([
    ...Object.entries(uploads).map(([name, content]) => [pathOf(name), content]),
    ...texts
      .filter((file) => values[`file ${file.Path}`] !== file.Content)
      .map((file) => [file.Path, values[`file ${file.Path}`]]),
  ]);
}

/** An empty field gives no value, so that the kept one stays. @param {Kept} kept @param {Values} values */
function variablesOf(kept, values) {
  const given = kept.Variables.filter((name) => values[`variable ${name}`]);
  return [values.env, ...given.map((name) => envLine(name, values[`variable ${name}`]))].join('\n').trim();
}

/** Whether the stack differs from a deployment only by host names. @param {string} stack @param {number} number */
async function hasOnlyNewNames(stack, number) {
  const printed = await run(['stack', 'rollback', '--dry-run', `--to=${number}`, stack]);
  const changes = printed.out.split('\n').filter((line) => /^ *[-+~] /.test(line));
  return !hasFailed(printed) && changes.every((line) => NAME_CHANGE.test(line));
}

/**
 * A function that says what others have changed from now on.
 * @param {string} stack
 * @param {Kept} kept
 * @param {Service[]} services
 */
function watchOthers(stack, kept, services) {
  const known = Math.max(kept.Deployment, deploymentsOf(stack).at(-1)?.number ?? 0);
  // A deployment that still runs changes the services itself.
  const watched = deploymentsOf(stack).some(isUnfinished) ? [] : services;
  const effect = 'since you opened this. Deploying undoes that change, unless your files have it too.';
  return () => {
    const last = deploymentsOf(stack).at(-1);
    if (last && last.number > known) return `${last.author || 'root'} has deployed number ${last.number} ${effect}`;
    const changed = watched.find(({ id, version }) => swarm.tables.service.get(id)?.version !== version);
    return changed ? `Service ${changed.name} has changed ${effect}` : '';
  };
}

/** @param {string} stack @param {Kept} kept @returns {Promise<Action>} */
async function editAction(stack, kept) {
  const services = [...swarm.tables.service.values()].filter((service) => service.stack === stack);
  const warns = watchOthers(stack, kept, services);
  const addition = kept.ChangedSince ? missingNames(kept, services) : '';
  const lacksChanges = kept.ChangedSince && !(addition && (await hasOnlyNewNames(stack, kept.Deployment)));
  const state = deploymentsOf(stack).find(({ number }) => number === kept.Deployment)?.state ?? '';
  const outcome = { failed: ', which has failed', cancelled: ', which was cancelled' }[state] ?? '';
  return {
    name: 'Deploy',
    title: `Edit stack ${stack}`,
    isWide: true,
    note: [
      `These are the files of deployment ${kept.Deployment}${outcome}.`,
      kept.Variables.length && !kept.HasValues && 'The values of its variables were not kept, so enter them again.',
      kept.Reused.length && 'Its secrets and configs stay as they are.',
      addition && 'Host names that were set in another way are now at the end of the file.',
      lacksChanges && 'The services have changed since then, and deploying undoes what the files do not have.',
    ]
      .filter(Boolean)
      .join(' '),
    warns,
    omits: CHANGED_WARNING,
    fields: fieldsOf(kept, addition),
    words: (values, uploads) => [
      'stack',
      'redeploy',
      '--detach',
      `--deployment=${kept.Deployment}`,
      ...Object.keys(changedFiles(kept, values, uploads ?? {})).map((path) => `--file=${path}`),
      ...(variablesOf(kept, values) ? [`--env-file=${VARIABLES_FILE}`] : []),
      ...flag('prune', values.prune),
      ...flag('with-registry-auth', values.password),
      stack,
    ],
    files: (values, uploads) => ({
      ...changedFiles(kept, values, uploads),
      [VARIABLES_FILE]: variablesOf(kept, values),
      ...loginFile(values),
    }),
    changes: (values) => kept.Files.map((file) => textDifference(file.Path, file.Content, values[`file ${file.Path}`])),
  };
}

/** The editor; an empty one with the reason if the stack has no kept files. @param {string} stack */
export async function openEditor(stack) {
  const read = (/** @type {string[]} */ ...options) => run(['stack', 'files', '--format=json', ...options, stack]);
  const { code, out, err } = await read();
  if (code === 0) return editAction(stack, JSON.parse(out));
  // A rollback to changes that were made in a form has no files, but the deployment before them has.
  for (const { number, state } of deploymentsOf(stack).slice(0, -1).reverse()) {
    const earlier = state === 'complete' && (await read(`--deployment=${number}`));
    if (earlier && earlier.code === 0) return editAction(stack, JSON.parse(earlier.out));
  }
  const why = capitalized(err.trim().replace(/^error: /i, '')).replace(/\.?$/, '.');
  return { ...deployAction(stack), note: `${why} Paste or upload the Compose file.` };
}
