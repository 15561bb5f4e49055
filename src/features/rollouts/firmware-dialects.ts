import { ClusterError, readField } from '../../base/errors.js';
import type { FirmwareOrder } from '../devices/api/device-services.js';
import type { DeviceHabits, Progress, Sign } from './machine/device-signs.js';
import type { FirmwareProtocol } from './machine/rollout-head.js';

/** Sends a command to one device, and resolves with its output. */
export type SendCommand = (name: string, input?: unknown) => Promise<unknown>;

/** An update in the commands, events and properties that a protocol has. */
export interface FirmwareDialect {
  /** Its devices fetch the file only by HTTP. Longer addresses do not fit. */
  readonly urlLengthMax?: number;
  /** Commands that come before the order and start nothing. */
  prepare?(send: SendCommand, order: FirmwareOrder): Promise<void>;
  order(send: SendCommand, order: FirmwareOrder): Promise<unknown>;
  /** What the data of each event means, by its name. */
  readonly events: Readonly<Record<string, (data: unknown) => Sign>>;
  /** For devices that tell their progress in a property. */
  readonly progress?: { readonly property: string; read(properties: unknown): Progress | undefined };
  /** For devices whose version is not among their latest values. */
  askVersion?(send: SendCommand): Promise<unknown>;
  /** A device asks for its order by this event. */
  readonly pull?: {
    readonly event: string;
    answer(send: SendCommand, data: unknown, order: FirmwareOrder): Promise<unknown>;
  };
  /** Its devices forget their order at each write, so desired values wait for the end of an update. */
  readonly forgetsOrderAtWrite?: boolean;
  readonly habits?: DeviceHabits;
  /** The reported version in the form in which people write it. */
  shortenVersion?(reported: string): string;
}

const textLengthMax = 200;

/** A text or a number of a device, as a short text. */
export function findText(value: unknown): string | undefined {
  if (typeof value === 'number') return String(value);
  return typeof value === 'string' && value !== '' ? value.slice(0, textLengthMax) : undefined;
}

function textAt(data: unknown, name: string): string | undefined {
  return findText(readField(data, name));
}

function percentAt(data: unknown, name: string): number | undefined {
  const percent = Number(textAt(data, name));
  return percent >= 0 && percent <= 100 ? percent : undefined;
}

const json: FirmwareDialect = {
  order: (send, order) => send('firmware', order),
  events: {
    firmware: (data) => {
      const state = readField(data, 'state');
      if (state !== 'downloading' && state !== 'installing' && state !== 'failed') return {};
      const [orderId, error] = [textAt(data, 'id'), textAt(data, 'error')];
      return { progress: { state, orderId, error, percent: percentAt(data, 'percent') } };
    },
  },
};

function toJetLinksFields({ id, url, version, sha256, size }: FirmwareOrder): object {
  return { url, version, sign: sha256, signMethod: 'SHA256', size, parameters: { id } };
}

const jetlinks: FirmwareDialect = {
  urlLengthMax: Infinity,
  order: (send, order) => send('firmware/upgrade', toJetLinksFields(order)),
  events: {
    'firmware-report': (data) => ({ version: textAt(data, 'version') }),
    'firmware-pull': (data) => ({ version: textAt(data, 'currentVersion') }),
    'firmware-upgrade-progress': (data) => {
      const [isComplete, error] = [textOf(data, 'complete') === 'true', textAt(data, 'errorReason')];
      // `success` is false until the update is complete.
      const hasFailed = textOf(data, 'success') === 'false' && (isComplete || error !== undefined);
      const state = isComplete ? 'installing' : 'downloading';
      const [percent, version] = [percentAt(data, 'progress'), textAt(data, 'version')];
      return { progress: { state: hasFailed ? 'failed' : state, percent, error, version } };
    },
  },
  askVersion: async (send) => readField(await send('firmware/read'), 'version'),
  pull: {
    event: 'firmware-pull',
    answer: (send, data, order) =>
      send('firmware/pull/reply', { ...toJetLinksFields(order), messageId: textAt(data, 'messageId') }),
  },
};

/** Devices write a boolean with or without quotes. */
function textOf(data: unknown, name: string): string | undefined {
  const value = readField(data, name);
  return typeof value === 'boolean' ? String(value) : findText(value);
}

const thingsBoardStates: ReadonlyMap<unknown, Progress['state']> = new Map([
  ['DOWNLOADING', 'downloading'],
  ['DOWNLOADED', 'installing'],
  ['VERIFIED', 'installing'],
  ['UPDATING', 'installing'],
  ['FAILED', 'failed'],
]);

const thingsboard: FirmwareDialect = {
  forgetsOrderAtWrite: true,
  habits: { dropsDownload: true, retriesItself: true },
  order: (send, { title, version, size, sha256 }) =>
    send('write', {
      fw_title: title,
      fw_version: version,
      fw_tag: `${title} ${version}`,
      fw_size: size,
      fw_checksum_algorithm: 'SHA256',
      fw_checksum: sha256,
    }),
  events: {},
  progress: {
    property: 'fw_state',
    read: (properties) => {
      const state = thingsBoardStates.get(readField(properties, 'fw_state'));
      return state && { state, error: textAt(properties, 'fw_error') };
    },
  },
};

const tasmota: FirmwareDialect = {
  urlLengthMax: 150,
  prepare: async (send, { url }) => {
    if (readField(await send('OtaUrl', url), 'OtaUrl') === url) return;
    // `Upgrade` would install what the earlier address has.
    throw new ClusterError('rejected', 'it has not kept the address of the file', { details: { reason: 'refused' } });
  },
  order: (send) => send('Upgrade', 1),
  events: { INFO1: (data) => ({ version: textAt(readField(data, 'Info1') ?? data, 'Version') }) },
  progress: {
    property: 'Upgrade',
    read: (properties) => {
      const text = textAt(properties, 'Upgrade') ?? '';
      if (text.startsWith('Failed')) return { state: 'failed', error: text };
      if (text.startsWith('Successful')) return { state: 'installing' };
      return text.startsWith('Version') ? { state: 'downloading' } : undefined;
    },
  },
  askVersion: async (send) => readField(readField(await send('Status', 2), 'StatusFWR'), 'Version'),
  // The builds `minimal` and `safeboot` run only in the middle of an update.
  shortenVersion: (reported) => (/minimal|safeboot/.test(reported) ? reported : reported.replace(/\(.*$/s, '')),
};

const shelly: FirmwareDialect = {
  urlLengthMax: Infinity,
  order: (send, { url }) => send('Shelly.Update', { url }),
  events: {
    ota_begin: () => ({ progress: { state: 'downloading' } }),
    ota_progress: (data) => ({ progress: { state: 'downloading', percent: percentAt(data, 'progress_percent') } }),
    ota_success: () => ({ progress: { state: 'installing' } }),
    ota_error: (data) => ({ progress: { state: 'failed', error: textAt(data, 'msg') } }),
  },
  askVersion: async (send) => readField(await send('Shelly.GetDeviceInfo', {}), 'ver'),
};

/** The dialect of each value of the field `protocol`. */
export const dialects: Readonly<Record<FirmwareProtocol, FirmwareDialect>> = {
  json,
  jetlinks,
  thingsboard,
  tasmota,
  shelly,
};
