// The variables that the swarm keeps for a stack. Only those who may deploy it see their names, and nobody their values.

import { newVariableActions, variableActions } from '../actions/variables.js';
import { ask, jsonLines } from '../command.js';
import { actionsColumn, rowActions } from '../dialog.js';
import { now } from '../live.js';
import { nothing, section, whole } from '../parts.js';
import { access, may } from '../session.js';
import { table } from '../table.js';
import { MINUTE } from '../words.js';

/**
 * As `skep env ls` prints it.
 * @typedef {{id: string, Name: string, OverriddenBy: string}} Variable
 */

/** @param {string} stack */
export function variablesSection(stack) {
  if (access.readOnly || !may('deploy', stack)) return null;
  const words = ['env', 'ls', '--format=json', `--project-name=${stack}`];
  const { value, error } = ask(words, Math.floor(now() / MINUTE), jsonLines);
  /** @type {Variable[]} */
  const rows = (value ?? []).map((/** @type {Variable} */ row) => ({ ...row, id: row.Name }));
  /** @type {import('../table.js').Column<Variable>[]} */
  const columns = [
    { name: 'Name', width: '40%', cell: (row) => whole(row.Name) },
    { name: 'Note', cell: ({ OverriddenBy: file }) => file && `the last deployment took it from ${file}` },
    ...actionsColumn(rows, (row) => variableActions(stack, row.Name), '170px'),
  ];
  const none = 'None. A stored variable fills in ${NAME} in the Compose file, unless the shell or .env has it.';
  return section(
    'Stored variables',
    rowActions(newVariableActions(stack)),
    error ? nothing(error) : value && table('Stored variables', columns, rows, none),
  );
}
