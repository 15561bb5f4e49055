import { accessFields } from '../../cluster/access/options.ts';
import { boolean, choice, code, duration, fields, path, size } from '../../config/kinds.ts';
import { edgeFields } from '../../features/edge/options.ts';
import { filesFields } from '../../features/files/options.ts';
import { historyField } from '../../features/history/options.ts';
import type { NodeStorage } from '../../io/storage/api.ts';
import { registryField } from '../../state/registry/options.ts';
import { hasAll, memberFields, processFields } from './core-fields.ts';
import { dataKeyFields } from './data-key-options.ts';
import { resourceFields } from './resource-options.ts';

/** The options of `createNode`: the fields of `coreFields`, interleaved with those of the features. */
export const nodeFields = fields({
  ...memberFields.shape,
  /**
   * The data directory, which holds everything that must survive a restart: streams, sessions, state of rules. It is
   * created if needed, and must be on a local disk. One node at a time can use it; a second one gets `in-use`.
   * @defaultValue none: everything is lost when the process ends
   */
  data: path({
    expected: 'the path of a folder',
    flag: '--data <DIR>',
    variable: 'SCALEBUS_DATA',
    about: 'data directory, for everything that must survive a restart',
  }),
  ...dataKeyFields.shape,
  /**
   * Your own storage instead of `data`. It must pass `checkLogs` and `checkStateStore` of `scalebus/testing`. The
   * program closes it after `stop()`.
   * @defaultValue files in the data directory
   */
  storage: code<NodeStorage>('an object with logs and state', (value) => hasAll(value, ['logs', 'state'])),
  /**
   * The number of replicas for all data that does not set its own: streams, queues of bridges, objects, shared data,
   * MQTT sessions, retained messages, devices and the state of rules. Needs `data`, and the same value on all nodes
   * that have a data directory. Several such nodes with an external registry must set it.
   * @defaultValue 3 with three or five voters, otherwise 1
   */
  copies: choice([1, 2, 3], {
    expected: '1, 2 or 3',
    flag: '--copies <N>',
    variable: 'SCALEBUS_COPIES',
    about: 'keep all data on 1, 2 or 3 nodes (default: 3 with three voters or more, otherwise 1)',
  }),
  /**
   * `false` keeps shared data, objects and the state of rules available on both sides of a network partition, and
   * without a registry. The changes of one side can then be dropped. An object type or a rule can set its own `strict`.
   * Use the same value on all nodes.
   */
  strict: boolean({ defaultValue: true, variable: 'SCALEBUS_STRICT' }),
  /**
   * Maximum time that a report from an infrequent sender is held, so that it can be batched with others
   * and share their calls and fsyncs. This delays the acknowledgement and the delivery to streams, rules and bridges.
   * Live subscribers are not delayed. Lower it for battery-powered devices, at the cost of CPU time; `0` disables it.
   * Below `20ms`, it also shortens the batching of all other reports, down to 5 ms. Use the same value on all nodes.
   */
  lingerMaxMs: duration({ defaultValue: '200ms', min: 0, max: '1s' }),
  /**
   * Records the readings, events, commands, connects and alarms of all devices, for `node.history`. A duration sets how
   * long they are kept. Needs `data`, and the same value on all nodes that have a data directory.
   * @defaultValue only what resources of the kind `history` record
   */
  history: historyField,
  /** The port from which devices download files, and the file storage quota. @defaultValue no port */
  files: filesFields,
  ...accessFields.shape,
  /**
   * Lets RSocket clients log in with the password or an API token of an account, by RSocket's simple or bearer
   * authentication. It cannot be
   * combined with `authenticate`. @defaultValue false
   */
  rsocketAccounts: boolean({
    flag: '--rsocket-accounts',
    variable: 'SCALEBUS_RSOCKET_ACCOUNTS',
    about: 'let RSocket clients log in with the password or a token of an account',
  }),
  /**
   * Prevents a cluster restored from a backup from acting on the external systems of the original cluster. Bridges and
   * receivers hold their messages, HTTP requests and mail from rules fail, and broker and listener resources do not
   * start. Set it on all nodes.
   * @defaultValue false
   */
  isolated: boolean({
    flag: '--isolated',
    variable: 'SCALEBUS_ISOLATED',
    about: 'for a restored copy: disable bridges, receivers, applied listeners, and the requests of rules',
  }),
  /**
   * Makes this node an edge: it connects to a hub, and buffers what the hub has not stored yet. Needs `data`.
   * @defaultValue no hub
   */
  edge: edgeFields,
  /**
   * Where locks and configuration are kept. `true` makes this node the only voter. `{ voters }` names 1, 3 or 5 voters.
   * A `RegistryProvider` is another store. Several nodes with `data` need one of these.
   * @defaultValue the voters that other members announce; a node with `data` that is alone is its own voter
   */
  registry: registryField,
  /** The code, extensions and limits that apply to resource documents on this node. */
  resources: resourceFields,
  /**
   * Maximum bandwidth for moving keys to other nodes, in bytes per second. A quarter of the network's bandwidth is a
   * good value. Records that a call is waiting for are not throttled.
   */
  transferBytesPerSecond: size({ defaultValue: 32_000_000, min: 1000, max: 1e11 }),
  ...processFields.shape,
});
