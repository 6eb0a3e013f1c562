// All pages, in the order of the navigation: applications, what they need, the cluster, and administration.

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
  { name: 'stacks', title: 'Stacks', keys: 'k', group: 1, view: stacksPage, detail: stackPage },
  { name: 'logs', title: 'Logs', keys: 'l', group: 1, view: logsPage, isOffered: () => maySomewhere('logs') },
  { name: 'volumes', title: 'Volumes', keys: 'v', group: 2, view: volumesPage },
  { name: 'backups', title: 'Backups', keys: 'b', group: 2, view: backupsPage },
  { name: 'certificates', title: 'Certificates', keys: 'h', group: 2, view: certificatesPage },
  { name: 'images', title: 'Images', keys: 'i', group: 2, view: imagesPage },
  { name: 'secrets', title: 'Secrets', keys: 'x', group: 2, view: secretsPage },
  { name: 'configs', title: 'Configs', keys: 'c', group: 2, view: configsPage },
  { name: 'nodes', title: 'Nodes', keys: 'n', group: 3, view: nodesPage, detail: nodePage },
  { name: 'services', title: 'Services', keys: 's', group: 3, view: servicesPage, detail: servicePage },
  { name: 'tasks', title: 'Tasks', keys: 'a', group: 3, view: tasksPage, detail: taskPage },
  { name: 'networks', title: 'Networks', keys: 'w', group: 3, view: networksPage },
  { name: 'topology', title: 'Topology', keys: 't', group: 3, view: topologyPage },
  { name: 'managers', title: 'Managers', keys: 'm', group: 3, view: managersPage },
  { name: 'events', title: 'Events', keys: 'e', group: 3, view: eventsPage },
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
