import { call, type MethodDefinition } from '../../cluster/rpc/contract.ts';
import { fields } from '../../config/kinds.ts';
import { errorText, withoutCode } from '../../base/errors.ts';
import { withoutUndefined } from '../../base/option-checks.ts';
import { toJson } from '../../base/plain-json.ts';
import { toClusterName } from '../../base/tenant-names.ts';
import { nextTurn } from '../../base/time/waiting.ts';
import { callEachNode, nodesOf } from '../../host/operations/call-nodes.ts';
import { names, optional, nonNegativeInteger } from '../../host/operations/inputs.ts';
import { defineOperation } from '../../host/operations/operation.ts';
import { page } from '../../host/operations/paging.ts';
import { unchanged } from '../../host/operations/tenant-call.ts';
import { defineWire, idempotent, type Wire } from '../../host/operations/wire.ts';
import type { DeviceInfo, DevicePage, DeviceQuery, DeviceValues } from './api.ts';
import type { MqttDeviceListener } from './api/device-listeners.ts';
import { withCallerScope, type Scoped, toFilter } from './caller-scope.ts';
import { anyState, filter, service } from './operation-inputs.ts';

type Call<Input, Output> = Wire<MethodDefinition<'call', Input, Output>>;

/** The RPC methods of the directory that the console's device table uses. */
export interface TableWires {
  readonly list: Call<Scoped<DeviceQuery> | undefined, DevicePage>;
  readonly read: Call<Scoped<{ readonly device: string }>, DeviceValues>;
}

/** A device with some of its latest values. */
export interface DeviceTableRow extends Omit<DeviceInfo, 'settings'> {
  /** The latest values. A long value is replaced by the string `…`. */
  readonly values: Readonly<Record<string, unknown>>;
  /** The time of its newest value. */
  readonly reportedMs?: number;
  /** Why its values could not be read. */
  readonly fault?: string;
}

/** A page of devices with their values. The last one has no `next`. */
export interface DeviceTablePage {
  readonly devices: readonly DeviceTableRow[];
  readonly next?: string;
  /** The devices to which the caller's `devices` permission is limited. */
  readonly scope?: readonly string[];
}

/** The listeners of one node. */
export interface NodeListeners {
  /** The host name by which other nodes reach this node. It is not shown to tenants. */
  readonly nodeHost?: string;
  readonly listeners: readonly MqttDeviceListener[];
}

/** Where MQTT devices can connect. */
export interface FleetListeners {
  readonly listeners: readonly (MqttDeviceListener & { readonly node: string; readonly nodeHost?: string })[];
  /** Nodes that did not respond. */
  readonly missing: readonly string[];
  /** The prefix before `product/id` in the user name of a device. */
  readonly userPrefix: string;
}

const [defaultRows, rowsMax] = [50, 100];
/** Number of reads that are started before the code yields to the event loop. */
const readsPerTurn = 10;
const valuesMax = 16;
const valueLengthMax = 200;
/** Timeout of each read. It is short, so that a failed node does not hold up the values from other nodes. */
const readTimeoutMs = 3000;

const listeners = defineWire(service, 'listeners', call<void, NodeListeners>(idempotent));

/** The operations that the device pages of the console need, besides the plain methods of the directory. */
// oxlint-disable-next-line typescript/explicit-module-boundary-types -- the contract follows from these types
export function createFleetOperations({ list, read }: TableWires) {
  return [
    defineOperation({
      right: ['view', 'devices'],
      summary: 'list devices with their states and latest values',
      input: fields({
        ...filter,
        state: anyState,
        search: optional('a part of the name or of the display name'),
        property: optional(`properties that come first among the ${valuesMax} values of a device`, names),
        after: page.after,
        limit: optional(`maximum number of rows, up to ${rowsMax}; ${defaultRows} by default`, nonNegativeInteger),
      }),
      tenants: 'by-view',
      http: 'GET /api/devices/table',
      hasStrictQuery: true,
      handleHttp: async (
        { property, limit = defaultRows, ...query },
        { invoke, caller, clock },
      ): Promise<DeviceTablePage> => {
        const { devices, next } = await invoke(list, toFilter({ ...query, limit: Math.min(limit, rowsMax) }, caller));
        const rows: Promise<DeviceTableRow>[] = [];
        for (const { settings: _settings, ...info } of devices) {
          const row = invoke(read, withCallerScope({ device: info.device }, caller), { timeoutMs: readTimeoutMs }).then(
            (values): DeviceTableRow => ({ ...info, ...pickValues(values, property) }),
            (error: unknown): DeviceTableRow => ({ ...info, values: {}, fault: withoutCode(errorText(error)) }),
          );
          if (rows.push(row) % readsPerTurn === 0) await nextTurn(clock);
        }
        return withoutUndefined({ devices: await Promise.all(rows), next, scope: caller.deviceScope });
      },
    }),
    defineOperation({
      right: ['view', 'devices'],
      summary: 'list the addresses at which nodes accept MQTT devices',
      wire: listeners,
      tenants: { input: unchanged, output: (result) => ({ listeners: result.listeners }) },
      http: 'GET /api/devices/listeners',
      handleHttp: async (_input, { node: { rpc }, caller, options }): Promise<FleetListeners> => {
        const { answers } = await callEachNode(rpc, listeners, undefined, { ...options(), timeoutMs: readTimeoutMs });
        return {
          listeners: answers.flatMap(({ node, answer: { listeners: nodeListeners, ...nodeFields } }) =>
            nodeListeners.map((listener) => ({ ...listener, ...nodeFields, node })),
          ),
          missing: nodesOf(rpc, service).filter((name) => !answers.some(({ node }) => node === name)),
          userPrefix: toClusterName(caller.tenant, ''),
        };
      },
    }),
  ];
}

/** Selects the values that a row shows: the properties in `first`, and then the others by name, up to the limit. */
function pickValues(
  { properties, timesMs }: DeviceValues,
  first: readonly string[] = [],
): Pick<DeviceTableRow, 'values' | 'reportedMs'> {
  const values = [...new Set([...first, ...Object.keys(properties).toSorted()])]
    .filter((name) => Object.hasOwn(properties, name) && name.length <= valueLengthMax)
    .slice(0, valuesMax)
    .map((name) => [name, toJson(properties[name]).length > valueLengthMax ? '…' : properties[name]]);
  const times = Object.values(timesMs);
  return { values: Object.fromEntries(values), ...(times.length > 0 && { reportedMs: Math.max(...times) }) };
}
