// What the failures of tasks tell: the cause in a long error, and the tasks whose output is worth showing.

/** @import {Service} from './types.js' */

import { now } from './live.js';
import { tasksOfService } from './swarm.js';
import { FAILED, MINUTE, REJECTED } from './words.js';

/** As long as the managers add failures up. */
const RECENT = 5 * MINUTE;

/** How a paused update begins its message, and how a deployment ends it. */
const PAUSED = /(\w+ paused: )?\w+ paused due to failure or early termination of task \w+: /g;
const TASKS_HINT = / \('skep service ps [^)]*\)/g;

/** An error without the words that every paused update has. @param {string} error */
export const causeOf = (error) => error.replace(PAUSED, '').replace(TASKS_HINT, '');

/** The tasks of its present spec that have just failed, the newest first. @param {Service} service */
export const recentFailures = ({ id, version }) =>
  tasksOfService(id)
    .filter((task) => [FAILED, REJECTED].includes(task.state) && task.version === version && now() - task.at < RECENT)
    .sort((a, b) => b.at - a.at);
