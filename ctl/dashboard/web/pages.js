// All pages, in the order of the navigation.

/** @import {Child} from './dom.js' */

import { auditPage } from './pages/audit.js';
import { backupsPage } from './pages/backups.js';
import { certificatesPage } from './pages/certificates.js';
import { managersPage } from './pages/managers.js';
import { eventsPage } from './pages/events.js';
import { imagesPage } from './pages/images.js';
import { logsPage } from './pages/logs.js';
import { networksPage } from './pages/networks.js';
import { nodePage } from './pages/node.js';
import { nodesPage } from './pages/nodes.js';
import { notificationsPage } from './pages/notifications.js';
import { overviewPage } from './pages/overview.js';
import { configsPage, secretsPage } from './pages/payloads.js';
import { servicePage } from './pages/service.js';
import { servicesPage } from './pages/services.js';
import { stackPage } from './pages/stack.js';
import { stacksPage } from './pages/stacks.js';
import { taskPage } from './pages/task.js';
import { tasksPage } from './pages/tasks.js';
import { topologyPage } from './pages/topology.js';
import { userPage, usersPage } from './pages/users.js';
import { volumesPage } from './pages/volumes.js';
import { access, may, maySomewhere } from './session.js';

/**
 * `keys` leads to it after `g`.
 * @typedef {{name: string, title: string, keys: string, group: number, view: () => Child, detail?: (id: string) => Child,
 *   isOffered?: () => boolean}} Page
 */

/** @type {Page[]} */
export const PAGES = [
  { name: '', title: 'Overview', keys: 'o', group: 1, view: overviewPage },
  { name: 'topology', title: 'Topology', keys: 't', group: 1, view: topologyPage },
  { name: 'stacks', title: 'Stacks', keys: 'k', group: 2, view: stacksPage, detail: stackPage },
  { name: 'services', title: 'Services', keys: 's', group: 2, view: servicesPage, detail: servicePage },
  { name: 'tasks', title: 'Tasks', keys: 'a', group: 2, view: tasksPage, detail: taskPage },
  { name: 'nodes', title: 'Nodes', keys: 'n', group: 2, view: nodesPage, detail: nodePage },
  { name: 'networks', title: 'Networks', keys: 'w', group: 3, view: networksPage },
  { name: 'volumes', title: 'Volumes', keys: 'v', group: 3, view: volumesPage },
  { name: 'images', title: 'Images', keys: 'i', group: 3, view: imagesPage },
  { name: 'certificates', title: 'Certificates', keys: 'h', group: 3, view: certificatesPage },
  { name: 'secrets', title: 'Secrets', keys: 'x', group: 3, view: secretsPage },
  { name: 'configs', title: 'Configs', keys: 'c', group: 3, view: configsPage },
  { name: 'managers', title: 'Managers', keys: 'm', group: 4, view: managersPage },
  { name: 'backups', title: 'Backups', keys: 'b', group: 4, view: backupsPage },
  {
    name: 'notifications',
    title: 'Notifications',
    keys: 'f',
    group: 4,
    view: notificationsPage,
    isOffered: () => may('administer'),
  },
  {
    name: 'users',
    title: 'Users',
    keys: 'r',
    group: 4,
    view: usersPage,
    detail: userPage,
    isOffered: () => may('administer'),
  },
  { name: 'events', title: 'Events', keys: 'e', group: 4, view: eventsPage },
  { name: 'logs', title: 'Logs', keys: 'l', group: 4, view: logsPage, isOffered: () => maySomewhere('logs') },
  {
    name: 'audit',
    title: 'Audit log',
    keys: 'u',
    group: 4,
    view: auditPage,
    isOffered: () => access.hasUsers && may('administer'),
  },
];

/** The pages that this session may use. */
export const offeredPages = () => PAGES.filter((page) => page.isOffered?.() ?? true);
