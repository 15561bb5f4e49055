/**
 * Defines what people and tools can do with devices. devices-service.ts implements the methods.
 *
 * The fields of an operation:
 * - `right`: the permission that it needs.
 * - `wire`: the RPC method of the directory.
 * - `http`, `cli`: its route and its command. `commands` names hand-written commands that do the same, and `differs`
 *   notes how the route differs from them.
 * - `send`: converts the input to that of the method. `handleHttp` replaces the whole default HTTP handler.
 * - `relay`: serves the method for a remote caller that has logged in with an account.
 * - `tenants`: translates between a tenant's own names and the cluster-wide ones.
 * - `audit`, `recorded`: which inputs go to the audit log, and how.
 *
 * The scope (`withCallerScope`) lists the devices that the caller's account may use. In a command, `work` is the
 * context through which it calls the cluster and prints.
 */
import { call, stream } from '../../cluster/rpc/contract.ts';
import { timeToText } from '../../base/date-text.ts';
import { ClusterError, readField } from '../../base/errors.ts';
import { withoutUndefined } from '../../base/option-checks.ts';
import { toJson } from '../../base/plain-json.ts';
import { readSecretPairs } from '../../host/commands/read-pairs.ts';
import { errorToBody, itemEvents } from '../../host/operations/live.ts';
import type { OperationRequest } from '../../host/operations/operation-request.ts';
import { boolean, choice, duration, fields } from '../../config/kinds.ts';
import { defineCommand, defineGroup } from '../../host/commands/command.ts';
import {
  anyText,
  flag,
  optional,
  pairs,
  repeated,
  required,
  toggle,
  unchecked,
  uncheckedFields,
} from '../../host/operations/inputs.ts';
import { defineOperation } from '../../host/operations/operation.ts';
import { eachPage, page } from '../../host/operations/paging.ts';
import { contractOf, defineWire, idempotent, type WireInput, type WireOutput } from '../../host/operations/wire.ts';
import type {
  DeviceCommandOptions,
  DeviceCommandOutcome,
  DeviceCommandResult,
  DeviceEntry,
  DeviceFilter,
  DeviceHistoryOptions,
  DeviceInfo,
  DeviceLogEntry,
  DevicePage,
  DevicePoint,
  DeviceQuery,
  DeviceStatus,
  DeviceValues,
} from './api.ts';
import type { ProductModel } from './api/product.ts';
import { infoToLines, outcomeToText, productToLine, statusToLine } from './commands/device-lines.ts';
import { printRemoval, unknownDevice } from './commands/print-removal.ts';
import { protocolOperations } from './commands/protocol-commands.ts';
import { createTransferOperations } from './commands/transfer-operations.ts';
import {
  sendCommandAsCaller,
  callInScope,
  followInScope,
  withCallerScope,
  productsInScope,
  type Scoped,
  toFilter,
} from './caller-scope.ts';
import { createFleetOperations } from './fleet-operations.ts';
import { secretOperations } from './provisioning/secret-operations.ts';
import {
  anyState,
  commandFields,
  count,
  filter,
  labels,
  product,
  service,
  stateFlag,
  desiredStateFlag,
} from './operation-inputs.ts';
import { desiredOperations } from './desired/desired-operations.ts';
import { putWithinHeap } from './put-within-heap.ts';
import type { DurationText } from '../../config/units.ts';
import { escapeControls } from '../../base/log-text.ts';
import { unchanged } from '../../host/operations/tenant-call.ts';
import {
  deviceOfTenant,
  findOwnRow,
  productsOfTenant,
  toClusterCommand,
  toClusterDevice,
  toClusterEntry,
  toClusterHistory,
  toClusterQuery,
  toOwnLog,
  toOwnPage,
} from './tenant-calls.ts';

/** The input of a call about one device. */
export type DeviceInput<More = unknown> = Scoped<{ readonly device: string } & More>;

type Command = Omit<DeviceCommandOptions, 'signal'> & { readonly name: string; readonly input?: unknown };

const list = defineWire(service, 'list', call<Scoped<DeviceQuery> | undefined, DevicePage>(idempotent));
const watch = defineWire(service, 'watch', stream<Scoped<DeviceFilter> | undefined, DeviceStatus>());
const get = defineWire(service, 'get', call<DeviceInput, DeviceInfo>(idempotent));
/**
 * Reads the latest values. Rules pass `withOrders`, to also get the data by which reports are put in order
 * (`OrderedValues`).
 */
const read = defineWire(
  service,
  'read',
  call<DeviceInput<{ readonly withOrders?: boolean }>, DeviceValues>(idempotent),
);
const log = defineWire(service, 'log', call<DeviceInput, readonly DeviceLogEntry[]>(idempotent));
const history = defineWire(
  service,
  'history',
  call<DeviceInput<Omit<DeviceHistoryOptions, 'signal'>>, readonly DevicePoint[]>(idempotent),
);
const command = defineWire(service, 'command', call<DeviceInput<Command>, DeviceCommandResult>());
const commandAll = defineWire(
  service,
  'commandAll',
  stream<Scoped<Command & { filter: DeviceFilter }>, DeviceCommandOutcome & { readonly device: string }>(),
);
const cancel = defineWire(service, 'cancel', call<DeviceInput<{ id: string }>, boolean>(idempotent));
const put = defineWire(
  service,
  'put',
  call<DeviceInput<{ entry?: DeviceEntry }>, 'added' | 'changed' | 'unchanged'>(idempotent),
);

const remove = defineWire(service, 'remove', call<DeviceInput<{ history?: boolean }>, boolean>());

/** Returns the products of a node. */
export const productsWire = defineWire(service, 'products', call<void, readonly ProductModel[]>(idempotent));
/** The `put` method, for CLI commands that register devices. */
export const putWire = put;
/** The `list` method, for CLI commands that select devices. */
export const listWire = list;

const view = { right: ['view', 'devices'] } as const;
const manage = { right: ['manage', 'devices'] } as const;
const device = required('product/id');
/** Shared fields of the operations that read one device. */
const viewOne = {
  ...view,
  relay: callInScope,
  input: fields({ device }),
  toMethodInput: withCallerScope<{ device: string }>,
  commands: ['device info'],
};
/** Shared fields of the operations that change one device. */
const changeOne = {
  ...manage,
  input: fields({ device }),
  toMethodInput: withCallerScope<{ device: string }>,
  relay: callInScope,
  tenants: deviceOfTenant,
  audit: ['device'],
} as const;

/** The device operations of the command line, the HTTP API and the built-in service. */
export const operations = [
  defineGroup('device', 'list, import and command devices'),
  defineOperation({
    ...view,
    summary: 'list devices with their states; filters include state, product, label and search',
    input: fields({
      ...filter,
      state: anyState,
      search: optional('a part of the name or of the display name'),
      ...page,
    }),
    wire: list,
    tenants: { input: toClusterQuery, output: toOwnPage },
    toMethodInput: toFilter,
    relay: callInScope,
    http: 'GET /api/devices',
    commands: ['device ls'],
  }),
  defineOperation({
    ...view,
    summary: 'count the devices in each state',
    input: fields(filter),
    wire: count,
    toMethodInput: toFilter,
    relay: callInScope,
    http: 'GET /api/devices/count',
    tenants: { input: toClusterQuery, output: unchanged },
  }),
  defineCommand({
    usage: 'device ls',
    summary: 'list devices with their states',
    flags: fields({
      product,
      labels,
      wanted: desiredStateFlag,
      state: stateFlag,
      search: flag('--search <TEXT>', 'only devices with this text in their name or display name'),
    }),
    run: async (work, query) => {
      let isEmpty = true;
      for await (const { devices } of eachPage((after) => work.call(list, { ...query, limit: 1000, after }))) {
        const width = Math.min(40, Math.max(...devices.map((one) => one.device.length)));
        for (const info of devices) work.print(info, statusToLine(info, width));
        isEmpty &&= devices.length === 0;
      }
      if (isEmpty) work.hint('no device matches');
      if (query.state === 'offline') {
        work.hint('a device that lost its power is silent; --state disconnected lists both');
      }
    },
  }),
  defineOperation({
    ...view,
    summary: 'stream the states of devices, and then each change',
    input: fields(filter),
    wire: watch,
    tenants: { input: toClusterQuery, output: findOwnRow },
    relay: (input, { items, caller }) => items(withCallerScope(input, caller)),
    http: 'GET /api/devices/live',
    events: itemEvents,
    handleHttp: (input, request) => followInScope(request, 'view', watch, toFilter(input, request.caller)),
    commands: ['device watch'],
  }),
  defineCommand({
    usage: 'device watch',
    summary: 'print the states of devices, and then each change',
    flags: fields({ product, labels }),
    run: async (work, query) => {
      try {
        for await (const status of work.follow(watch, query)) work.print(status, statusToLine(status));
        throw new ClusterError('link-lost', 'the node that served the watch has stopped');
      } catch (error) {
        if (!work.terminal.signal.aborted) throw error;
      }
    },
  }),
  defineOperation({
    ...viewOne,
    summary: 'show the state of a device',
    wire: get,
    tenants: { input: toClusterDevice, output: findOwnRow },
    http: 'GET /api/devices/get',
  }),
  defineOperation({
    ...viewOne,
    summary: 'show the latest values of a device',
    wire: read,
    http: 'GET /api/devices/read',
    tenants: deviceOfTenant,
  }),
  defineOperation({
    ...viewOne,
    summary: 'show what happened to a device',
    wire: log,
    tenants: { input: toClusterDevice, output: toOwnLog },
    http: 'GET /api/devices/log',
  }),
  defineCommand({
    usage: 'device info <device>',
    summary: 'show state, entry, latest values and log of product/id',
    run: async (work, target) => {
      const [info, values, entries] = await Promise.all([
        work.call(get, target),
        work.call(read, target),
        work.call(log, target),
      ]);
      // The device is unknown: it is not registered, was never connected to a node, and has no queued commands.
      if (!info.registered && info.node === undefined && info.kept === undefined) throw unknownDevice(target.device);
      work.print({ ...info, ...values, log: entries }, infoToLines(info, values, entries).join('\n'));
    },
  }),
  defineOperation({
    ...view,
    summary: 'show earlier reports of a device',
    input: fields({
      device,
      from: flag('--from <TIME>', 'a date, or a duration before now such as 2h'),
      to: flag('--to <TIME>', 'the end; now by default'),
      every: flag(
        '--every <DURATION>',
        'one point of means for each period, such as 5m',
        unchecked<DurationText>(anyText),
      ),
      stream: flag('--stream <NAME>', 'the stream to read'),
      bridge: flag('--bridge <NAME>', 'read the database of this bridge'),
    }),
    wire: history,
    tenants: { input: toClusterHistory, output: unchanged },
    relay: readHistory,
    http: 'GET /api/devices/history',
    handleHttp: async (input, request): Promise<{ points: readonly DevicePoint[]; hint?: string }> => {
      try {
        return { points: await readHistory(input, request) };
      } catch (error) {
        const { code, message } = errorToBody(error);
        if (code !== 'not-found') throw error;
        return { points: [], hint: message };
      }
    },
    cli: {
      usage: 'device history <device>',
      lines: ({ timeMs, properties }) => `${timeToText(timeMs)}  ${toJson(properties)}`,
    },
    differs:
      '`stream` needs the `follow` permission, and `bridge` needs permission to view bridges; `hint` says what to do if nothing records',
  }),
  defineOperation({
    ...manage,
    summary: 'send a command to a device',
    input: fields({ device, ...commandFields }),
    wire: command,
    tenants: deviceOfTenant,
    relay: callInScope,
    http: 'POST /api/devices/command',
    audit: ['device', 'name'],
    recorded: { isFrequent: true },
    handleHttp: (input, request) => sendCommandAsCaller(request, command, withCallerScope(input, request.caller)),
    commands: ['device command'],
  }),
  defineOperation({
    ...manage,
    summary: 'send a command to all devices that match, until the client disconnects',
    input: fields({ ...filter, product: required('a product, or * for all'), ...commandFields }),
    wire: commandAll,
    tenants: { input: toClusterCommand, output: findOwnRow },
    relay: (input, { items, caller }) => items(withCallerScope(input, caller)),
    http: 'POST /api/devices/command-all',
    events: itemEvents,
    audit: ['product', 'parent', 'label', 'filter', 'name'],
    handleHttp: (input, request) => {
      const {
        product: productName,
        parent,
        labels: chosenLabels,
        wanted: state,
        ...commandInput
      } = toFilter(input, request.caller);
      const deviceFilter = {
        product: productName === '*' ? undefined : productName,
        parent,
        labels: chosenLabels,
        wanted: state,
      };
      return followInScope(request, 'manage', commandAll, { ...commandInput, filter: withoutUndefined(deviceFilter) });
    },
    commands: ['device command'],
  }),
  defineCommand({
    usage: 'device command <device> <name> [input]',
    summary: "send a command to product/id, or to all of 'product/*' or '*'",
    flags: fields({
      labels,
      wait: flag('--wait <UNTIL>', 'when the command is done', choice(['replied', 'sent'])),
      keepMs: flag('--keep <DURATION>', 'how long to queue the command for an offline device, such as 1h', duration()),
    }),
    run: async (work, { device: target, name, input, labels: labelFilter, wait, keepMs }) => {
      const { timeoutMs } = work;
      const ifOffline = keepMs === undefined ? undefined : ('keep' as const);
      const commandInput = withoutUndefined({ name, input: work.toValue(input), timeoutMs, wait, ifOffline, keepMs });
      if (target !== '*' && !target.endsWith('/*')) {
        if (Object.keys(labelFilter).length > 0) {
          throw new ClusterError('invalid-options', "with --label, give '*' or 'product/*' as the device");
        }
        // The call's timeout exceeds the command's, so that the command's own error arrives.
        const result = await work.call(command, { device: target, ...commandInput }, { timeoutMs: timeoutMs + 15_000 });
        return work.print(result, outcomeToText(result));
      }
      const deviceFilter = { ...(target === '*' ? {} : { product: target.slice(0, -2) }), labels: labelFilter };
      let [total, failed] = [0, 0];
      for await (const outcome of work.follow(commandAll, { filter: deviceFilter, ...commandInput })) {
        total += 1;
        if (outcome.status === 'failed') failed += 1;
        work.print(outcome, escapeControls(`${outcome.device}  ${outcomeToText(outcome)}`));
      }
      if (total === 0) throw new ClusterError('not-found', 'no device matches; see scalebus device ls');
      if (failed > 0) throw new ClusterError('remote', `the command failed for ${failed} of ${total} devices`);
      return undefined;
    },
  }),
  defineOperation({
    summary: 'wait for the result of a queued command',
    right: 'members',
    wire: defineWire(service, 'result', call<DeviceInput<{ id: string }>, DeviceCommandResult>(idempotent)),
  }),
  defineOperation({
    ...changeOne,
    summary: 'cancel a queued command',
    input: fields({ device, id: required('the id of the kept command') }),
    toMethodInput: withCallerScope<{ device: string; id: string }>,
    wire: cancel,
    audit: ['device', 'id'],
    http: 'POST /api/devices/cancel',
    recorded: { isFrequent: true },
    commands: ['device cancel'],
  }),
  defineCommand({
    usage: 'device cancel <device> <command>',
    summary: 'cancel a queued command by name or id',
    run: async (work, { device: name, command: nameOrId }) => {
      const { kept = [] } = await work.call(get, { device: name });
      const queued = kept.findLast((one) => one.id === nameOrId || one.name === nameOrId);
      if (queued === undefined) {
        const others = kept.map((one) => one.name).join(', ') || 'none';
        throw new ClusterError('not-found', `no command ${nameOrId} is kept for device ${name}; it has ${others}`);
      }
      // `cancel` waits for an attempt in progress, which has its own timeout.
      if (!(await work.call(cancel, { device: name, id: queued.id }, { timeoutMs: work.timeoutMs + 30_000 }))) {
        throw new ClusterError('conflict', `command ${nameOrId} has ended meanwhile, and the device may have got it`);
      }
      work.print(
        { device: name, id: queued.id, cancelled: true },
        escapeControls(`cancelled ${queued.name} for ${name}`),
      );
    },
  }),
  defineOperation({
    ...manage,
    summary: 'add or change one device',
    input: fields({
      device,
      entry: optional('displayName, labels, settings, secrets, parent, disabled', uncheckedFields<DeviceEntry>()),
    }),
    wire: put,
    tenants: { input: toClusterEntry, output: unchanged },
    http: 'POST /api/devices/put',
    audit: ['device'],
    recorded: { isFrequent: true },
    handleHttp: putInScope,
    relay: putInScope,
    cli: {
      usage: 'device put <device>',
      flags: fields({
        displayName: flag('--display-name <TEXT>', 'display name'),
        parent: flag('--parent <DEVICE>', 'parent device, such as a gateway'),
        labels: flag('--label <NAME=VALUE>', 'set a label; can be repeated', pairs('label')),
        settings: flag(
          '--setting <NAME=VALUE>',
          'set a setting, with the type that its product declares; can be repeated',
          pairs('setting'),
        ),
        secrets: flag('--secret <NAME=VALUE>', 'set a secret, such as password; can be repeated', repeated),
        disable: flag('--disable', 'disconnect it and refuse its logins', toggle),
        enable: flag('--enable', 'let it log in again', toggle),
      }),
      send: ({ device: name, secrets, disable, enable, ...entryFields }) => {
        const disabled = enable || disable ? { disabled: !enable } : {};
        return { device: name, entry: { ...entryFields, secrets: readSecretPairs(secrets, 'secret'), ...disabled } };
      },
      show: ({ print }, result, { device: name }) => print({ device: name, result }, `${name} ${result}`),
    },
    commands: ['device import'],
    differs: 'one device in each request',
  }),
  ...createTransferOperations(service, { get, list, put, products: productsWire }),
  ...createFleetOperations({ list, read }),
  defineOperation({
    ...changeOne,
    summary: 'disconnect a device',
    wire: defineWire(service, 'kick', call<DeviceInput, boolean>()),
    http: 'POST /api/devices/kick',
    cli: {
      usage: 'device kick <device>',
      show: ({ print }, wasOnline, target) => {
        if (!wasOnline) throw new ClusterError('not-found', `device ${target.device} is not online`);
        print({ ...target, kicked: true }, `disconnected ${target.device}`);
      },
    },
  }),
  defineOperation({
    ...changeOne,
    summary: 'delete a device and disconnect it',
    input: fields({ device, history: flag('--history', 'also delete its readings, events and alarms', boolean()) }),
    toMethodInput: withCallerScope<{ device: string; history?: boolean }>,
    wire: remove,
    audit: ['device', ['history', 'with its history', '']],
    http: 'POST /api/devices/remove',
    cli: { usage: 'device rm <device>', show: printRemoval },
  }),
  ...desiredOperations,
  ...protocolOperations,
  ...secretOperations,
  defineOperation({
    ...view,
    summary: 'list the products, with their models',
    wire: productsWire,
    http: 'GET /api/products',
    tenants: productsOfTenant,
    handleHttp: async (_input, { invoke, caller }) => productsInScope(await invoke(productsWire, undefined), caller),
    relay: async (input, request) => productsInScope(await request.call(input), request.caller),
    cli: { usage: 'product ls', empty: 'the node has no product; add one with scalebus apply', lines: productToLine },
  }),
];

/** The service of every node that has a gateway or uses `node.devices`. */
export const devicesContract = contractOf(service, operations);

function readHistory(input: WireInput<typeof history>, request: OperationRequest): Promise<readonly DevicePoint[]> {
  if (input.stream !== undefined) request.caller.require('follow', input.stream);
  if (input.bridge !== undefined) request.caller.require('view', 'bridges');
  return request.invoke(history, withCallerScope(input, request.caller));
}

/** Adds or changes a device on behalf of a caller. `get` rejects for a device outside the caller's scope. */
async function putInScope(input: WireInput<typeof put>, request: OperationRequest): Promise<WireOutput<typeof put>> {
  // Commands travel through the parent, so it must be one of the caller's devices too.
  const parent = readField(input.entry, 'parent');
  if (request.caller.deviceScope !== undefined && typeof parent === 'string' && parent !== '') {
    await request.invoke(get, withCallerScope({ device: parent }, request.caller));
  }
  const isRegistered = async (): Promise<boolean> =>
    (await request.invoke(get, withCallerScope({ device: input.device }, request.caller))).registered;
  // A new device is refused while the node has no heap to spare for the caller. A registered one can still be changed.
  return putWithinHeap(input.device, request, isRegistered, () =>
    request.invoke(put, withCallerScope(input, request.caller)),
  );
}
