// The rows that the server sends. The server makes them in `src/live/`.

/**
 * What all objects with a name have. Times are in milliseconds since 1970; 0 stands for none.
 * @typedef {{id: string, name: string, stack: string, labels: Record<string, string>, created: number, updated: number}} Named
 *
 * A `level` is `ok`, `busy` while something changes, `warn`, `bad`, or `off` if nothing should run or nothing is known.
 * @typedef {{level: string, text: string}} Verdict
 *
 * A member of the raft group. `must_stay` is why it cannot be demoted.
 * @typedef {Verdict & {id: string, name: string, address: string, leader: boolean, votes: boolean, lag: number | null,
 *   must_stay: string}} Manager
 *
 * @typedef {Named & Verdict & {state: string, message: string, availability: string, role: string,
 *   is_certified: boolean, is_simulated: boolean,
 *   manager: Manager | null, address: string, engine: string, platform: string, cpu: number, memory: number,
 *   engine_labels: Record<string, string>, daemon?: string, certificate_until: number}} SwarmNode
 *
 * @typedef {{published: number, target: number, protocol: string, mode: string}} Port
 * @typedef {{phase: string, state: string, message: string, started: number, completed: number}} Update
 *
 * @typedef {Named & {mode: string, replicas: number | null, image: string, version: number, previous_version: number,
 *   has_previous: boolean, scheduled: boolean, has_health_check: boolean, has_local_data: boolean,
 * cpu: number, memory: number, constraints: string[],
 *   networks: string[], secrets: string[], configs: string[], ports: Port[], update: Update | null}} Service
 *
 * @typedef {Named & {driver: string, ingress: boolean, attachable: boolean, internal: boolean}} Network
 *
 * @typedef {{id: string, service: string, slot: number, node: string, state: number, desired: number, at: number,
 *   version: number, image: string, cpu: number, memory: number, message: string}} Task
 *
 * A deployment of a stack; `pending` has the services that a running one waits for.
 * @typedef {{id: string, stack: string, number: number, state: string, author: string, submitted: number,
 *   converged: number, services: number, error: string, pending: {name: string, summary: string, trouble: string}[]}} Deployment
 *
 * @typedef {{id: string, total: number, free: number, subnets: string[], services: number, tasks: number,
 *   waits: string}} Usage
 *
 * An object without an ID has a name. An action without `skep_args` is a command for a machine's shell.
 * @typedef {{kind: string, id: string, name: string}} FindingObject
 * @typedef {{kind: string, object: FindingObject | null, skep_args: string[] | null, line: string}} FindingAction
 * @typedef {{kind: string, group: string, level: string, title: string, detail: string, advice: string,
 *   objects: FindingObject[], actions: FindingAction[]}} Finding
 *
 * @typedef {{id: string, name: string, node: string, size: number | null, is_pinned: boolean, services: string[],
 *   last_backup: number | null, restored: number, status: string, node_id: string, is_busy: boolean,
 *   backup_jobs: string[]}} Volume
 * @typedef {{id: string, name: string, driver: string, nodes: string[], size: number | null, services: string[],
 *   status: string, problem: string}} ClusterVolume
 * @typedef {{id: string, name: string, every: number | null, newest: number, size: number}} BackupSchedule
 *
 * `unsaved` has the names of the volumes with data that get no backups.
 * @typedef {{id: string, has_repository: boolean, unsaved: string[]}} Protection
 *
 * Of a service.
 * @typedef {{id: string, level: string, text: string, running: number, wanted: number, done: number,
 *   updates?: string, sites: Site[]}} Health
 * @typedef {{name: string, path: string, level: string, text: string}} Site
 *
 * What the machines and their tasks use, and what they have; `total` is 0 for a user of some stacks.
 * @typedef {{used: number, by_tasks: number, total: number}} Amounts
 *
 * `disk` is the fullest one.
 * @typedef {{id: string, is_known: boolean, cpu: Amounts, memory: Amounts,
 *   disk: {node: string, used: number, total: number} | null}} Load
 *
 * @typedef {{id: string, service: string, source: string, status: string, expires: number}} Certificate
 * @typedef {{id: string, created: number, root_until: number, rotates_root: boolean, is_locked: boolean,
 *   address_pools: string[]}} Cluster
 *
 * @typedef {{id: string, has_leader: boolean, term: number, committed: number, applied: number, snapshot: number,
 *   log_bytes: number, snapshot_bytes: number, is_slow: boolean}} Raft
 * @typedef {Verdict & {voters: number, working: number, needed: number}} Quorum
 *
 * The row `status` has a state, and `watch` only an error.
 * @typedef {{id: string, state?: string, error: string, node?: string,
 *   managers?: {node: string, address: string}[]}} Daemon
 *
 * What happened to an object; of a task, its failure.
 * @typedef {{key: string, at: number, kind: string, action: string, id: string, changes?: Record<string, string>,
 *   service?: string, slot?: number, node?: string, error?: string}} SwarmEvent
 *
 * @typedef {{at: number, waiting: number, starting: number, running: number, restarts: number, writes: number,
 *   elections: number}} Sample
 *
 * @typedef {{daemon: Daemon, raft: Raft, cluster: Cluster, manager: Manager, node: SwarmNode, service: Service, network: Network,
 *   secret: Named, config: Named, deployment: Deployment, usage: Usage, shortage: string[], finding: Finding[],
 *   volume: Volume[], certificate: Certificate[], health: Health[], backup: BackupSchedule[],
 *   protection: Protection, clustervolume: ClusterVolume[], load: Load, sample: Sample, event: SwarmEvent,
 *   quorum: Quorum, headline: Verdict & {more: string[]}, stackhealth: (Verdict & {name: string})[], task: Task}} Rows
 */
export {};
