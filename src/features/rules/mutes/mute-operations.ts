import type { DeviceSet } from '../../../cluster/access/scope.ts';
import { duration, fields } from '../../../config/kinds.ts';
import { textToTime } from '../../../base/date-text.ts';
import { ClusterError, readField } from '../../../base/errors.ts';
import { withoutUndefined } from '../../../base/option-checks.ts';
import { toOwnName } from '../../../base/tenant-names.ts';
import type { CommandRuntime } from '../../../host/commands/command.ts';
import { flag, optional, required, nonNegativeInteger } from '../../../host/operations/inputs.ts';
import { defineOperation } from '../../../host/operations/operation.ts';
import type { OperationRequest } from '../../../host/operations/operation-request.ts';
import { readName } from '../../../host/operations/tenant-call.ts';
import type { Mute, MuteChange, MuteRequest, MuteTarget } from '../api/rule-state.ts';
import { muteToLine } from '../commands/alarm-lines.ts';
import { mutesWire, muteWire, unmuteWire } from './mutes-contract.ts';
import { targetNames } from './read-mute.ts';

const manage = { right: ['manage', 'alarms'] } as const;
const target = {
  rule: flag('--rule <NAME>', 'only the alarms of this rule'),
  device: flag('--device <NAME>', 'only those of this device, as product/id'),
  product: flag('--product <NAME>', 'only those of the devices of this product'),
  label: flag('--label <NAME=VALUE>', 'only those of the devices with this label'),
};
const forMs = flag('--for <TIME>', 'how long, such as 2h', duration({ bare: 'refused' }));
const note = flag('--note <TEXT>', 'reason, shown in the list of mutes');

/**
 * The CLI and HTTP operations on mutes, which silence alarms during maintenance windows. In each declaration, `right`
 * is the required permission, `wire` the service method, and `tenants` translates the names for a tenant's call.
 * `handleHttp` handles an HTTP request, and `relay` calls the service method for a command that uses a login.
 */
export const muteOperations = [
  defineOperation({
    ...manage,
    summary: 'mute alarms for a maintenance window',
    input: fields({
      ...target,
      fromMs: optional('when it begins, in milliseconds since 1970; now by default', nonNegativeInteger),
      untilMs: optional('when it ends, in place of for', nonNegativeInteger),
      forMs: optional('how long, such as 2h', duration()),
      note,
    }),
    wire: muteWire,
    tenants: {
      input: (request, tenant) => ({ ...request, ...mapTarget(request, (name) => readName(tenant, name)), tenant }),
      output: toTenantMute,
    },
    handleHttp: muteInScope,
    relay: muteInScope,
    http: 'POST /api/alarms/mute',
    audit: ['rule', 'device', 'product', 'label'],
    cli: {
      usage: 'alarm mute',
      flags: fields({
        ...target,
        from: flag('--from <DATE>', 'when it begins, such as 2030-01-31T22:00:00Z; now by default'),
        until: flag('--until <DATE>', 'when it ends'),
        forMs,
        by: flag('--by <NAME>', 'who does it (default: the user of this shell)'),
        note,
      }),
      send: ({ from, until, ...otherFlags }, { findUser }) =>
        withoutUndefined({
          by: findUser(),
          ...otherFlags,
          fromMs: readDate('from', from),
          untilMs: readDate('until', until),
        }),
      show: printChange,
    },
  }),
  defineOperation({
    ...manage,
    summary: 'end a mute early',
    input: fields({ id: required('the id of the mute') }),
    wire: unmuteWire,
    tenants: { input: (request, tenant) => ({ ...request, tenant }), output: toTenantMute },
    handleHttp: unmuteInScope,
    relay: unmuteInScope,
    http: 'POST /api/alarms/unmute',
    audit: ['id'],
    cli: { usage: 'alarm unmute <id>', show: printChange },
  }),
  defineOperation({
    summary: 'list active and scheduled mutes',
    wire: mutesWire,
    tenants: {
      input: (_given, tenant) => ({ tenant }),
      output: (mutes, tenant) => mutes.flatMap((mute) => toTenantMute(mute, tenant) ?? []),
    },
    handleHttp: (_input, request) => listInScope(request),
    relay: (_input, request) => listInScope(request),
    http: 'GET /api/alarms/mutes',
    right: ['view', 'alarms'],
    cli: { usage: 'alarm mutes', lines: muteToLine, empty: 'no alarm is muted' },
  }),
];

/**
 * Creates a mute within the device scope of the caller. `by` is always the caller's own name, and only the `tenants`
 * mapping may set `tenant`.
 */
function muteInScope(input: MuteRequest, { invoke, caller }: OperationRequest): Promise<MuteChange> {
  const request = withoutUndefined({ ...input, tenant: undefined, by: caller.name });
  if (isInScope(caller.principal.scope.devices, request)) return invoke(muteWire, request);
  const why = `${caller.name} may mute only its own devices: name a device, a product or a label from its devices permission`;
  throw new ClusterError('unauthorized', why, { ran: false });
}

async function unmuteInScope(input: { readonly id: string }, request: OperationRequest): Promise<MuteChange> {
  const id = readField(input, 'id');
  const mute = (await listInScope(request)).find((one) => one.id === id);
  if (mute !== undefined) return request.invoke(unmuteWire, { id: mute.id });
  throw new ClusterError('not-found', 'there is no such mute; see scalebus alarm mutes', { ran: false });
}

async function listInScope({ invoke, caller }: OperationRequest): Promise<readonly Mute[]> {
  return (await invoke(mutesWire, {})).filter((mute) => isInScope(caller.principal.scope.devices, mute));
}

/**
 * An alarm must match all fields of a mute, so it is enough that one field restricts the mute to devices in the scope.
 */
function isInScope(devices: DeviceSet | undefined, { device, product, label }: MuteTarget): boolean {
  if (devices === undefined || devices.selectors.includes('*')) return true;
  if (typeof device === 'string' && devices.has(device)) return true;
  if (typeof product === 'string' && devices.selectors.includes(`${product}/*`)) return true;
  return typeof label === 'string' && devices.selectors.includes(label);
}

/** Returns the mute with the tenant's local names, or `undefined` if it does not belong to that tenant. */
function toTenantMute<Found extends Mute>(mute: Found, tenant: string): Found | undefined {
  return mute.tenant === tenant
    ? withoutUndefined({ ...mute, ...mapTarget(mute, toOwnName), tenant: undefined })
    : undefined;
}

function mapTarget(source: MuteTarget, convert: (name: string) => string): MuteTarget {
  return Object.fromEntries(
    targetNames.flatMap((field) => {
      const name = source[field];
      return name === undefined ? [] : [[field, convert(name)]];
    }),
  );
}

function readDate(name: string, text: string | undefined): number | undefined {
  const timeMs = text !== undefined && /^\d{4}-\d\d-\d\d/.test(text) ? textToTime(text) : undefined;
  if (text === undefined || timeMs !== undefined) return timeMs;
  throw new ClusterError('invalid-options', `--${name} needs a date, such as 2030-01-31T22:00:00Z`);
}

function printChange({ print, terminal }: CommandRuntime, change: MuteChange): void {
  print(change, muteToLine(change));
  if (change.missing.length > 0) {
    terminal.note(`${change.missing.join(', ')} did not respond, and will learn of it later`);
  }
}
