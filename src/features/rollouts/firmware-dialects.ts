import { ClusterError, readField } from '../../base/errors.ts';
import type { FirmwareOrder } from '../devices/api/device-services.ts';
import type { DeviceQuirks, Progress, FirmwareStatus } from './machine/firmware-status.ts';
import type { FirmwareProtocol } from './machine/rollout-head.ts';

/** Sends a command to one device, and resolves with its output. */
export type SendCommand = (name: string, input?: unknown) => Promise<unknown>;

/**
 * Maps a firmware update to the commands, events and properties of one device protocol, so that a rollout can treat all
 * devices alike. An order is the message that instructs a device to download and install a firmware file.
 */
export interface FirmwareDialect {
  /**
   * Maximum length of the download URL. It is set only for protocols whose devices can download the file only over
   * HTTP.
   */
  readonly urlLengthMax?: number;
  /** Sends the commands that must precede the update order. They do not start the update. */
  prepare?(send: SendCommand, order: FirmwareOrder): Promise<void>;
  order(send: SendCommand, order: FirmwareOrder): Promise<unknown>;
  /** Parsers for the data of firmware events, by event name. */
  readonly events: Readonly<Record<string, (data: unknown) => FirmwareStatus>>;
  /**
   * The reported property that carries the update progress, and its parser. Only some protocols report progress this
   * way.
   */
  readonly progress?: { readonly property: string; read(properties: unknown): Progress | undefined };
  /** Queries a device for its firmware version, in protocols where the version is not among the latest values. */
  queryVersion?(send: SendCommand): Promise<unknown>;
  /** The event with which a device requests its order, and the function that sends the reply. */
  readonly pull?: {
    readonly event: string;
    reply(send: SendCommand, data: unknown, order: FirmwareOrder): Promise<unknown>;
  };
  /**
   * True if a property write makes the device discard its order. Desired values are then held back until the update
   * ends.
   */
  readonly forgetsOrderOnWrite?: boolean;
  /** Behaviour of these devices that affects when an order is resent or counts as failed. */
  readonly quirks?: DeviceQuirks;
  /** Reduces a reported version to the form that users write in the rollout document. */
  shortenVersion?(reported: string): string;
}

const stringLengthMax = 200;

/**
 * Converts a non-empty string or a number from a device to a string of limited length. Other values give `undefined`.
 */
export function findString(value: unknown): string | undefined {
  if (typeof value === 'number') return String(value);
  return typeof value === 'string' && value !== '' ? value.slice(0, stringLengthMax) : undefined;
}

function stringAt(data: unknown, name: string): string | undefined {
  return findString(readField(data, name));
}

function percentAt(data: unknown, name: string): number | undefined {
  const percent = Number(stringAt(data, name));
  return percent >= 0 && percent <= 100 ? percent : undefined;
}

const json: FirmwareDialect = {
  order: (send, order) => send('firmware', order),
  events: {
    firmware: (data) => {
      const state = readField(data, 'state');
      if (state !== 'downloading' && state !== 'installing' && state !== 'failed') return {};
      const [orderId, error] = [stringAt(data, 'id'), stringAt(data, 'error')];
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
    'firmware-report': (data) => ({ version: stringAt(data, 'version') }),
    'firmware-pull': (data) => ({ version: stringAt(data, 'currentVersion') }),
    'firmware-upgrade-progress': (data) => {
      const [isComplete, error] = [booleanStringAt(data, 'complete') === 'true', stringAt(data, 'errorReason')];
      // `success` is false until the update is complete.
      const hasFailed = booleanStringAt(data, 'success') === 'false' && (isComplete || error !== undefined);
      const state = isComplete ? 'installing' : 'downloading';
      const [percent, version] = [percentAt(data, 'progress'), stringAt(data, 'version')];
      return { progress: { state: hasFailed ? 'failed' : state, percent, error, version } };
    },
  },
  queryVersion: async (send) => readField(await send('firmware/read'), 'version'),
  pull: {
    event: 'firmware-pull',
    reply: (send, data, order) =>
      send('firmware/pull/reply', { ...toJetLinksFields(order), messageId: stringAt(data, 'messageId') }),
  },
};

/** Like `stringAt`, but also accepts a boolean, because devices send booleans with or without quotes. */
function booleanStringAt(data: unknown, name: string): string | undefined {
  const value = readField(data, name);
  return typeof value === 'boolean' ? String(value) : findString(value);
}

const thingsBoardStates: ReadonlyMap<unknown, Progress['state']> = new Map([
  ['DOWNLOADING', 'downloading'],
  ['DOWNLOADED', 'installing'],
  ['VERIFIED', 'installing'],
  ['UPDATING', 'installing'],
  ['FAILED', 'failed'],
]);

const thingsboard: FirmwareDialect = {
  forgetsOrderOnWrite: true,
  quirks: { dropsDownload: true, retriesItself: true },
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
      return state && { state, error: stringAt(properties, 'fw_error') };
    },
  },
};

const tasmota: FirmwareDialect = {
  urlLengthMax: 150,
  prepare: async (send, { url }) => {
    if (readField(await send('OtaUrl', url), 'OtaUrl') === url) return;
    // Without this error, `Upgrade` would install the file at the previous URL.
    throw new ClusterError('rejected', 'it has not kept the address of the file', { details: { reason: 'refused' } });
  },
  order: (send) => send('Upgrade', 1),
  events: { INFO1: (data) => ({ version: stringAt(readField(data, 'Info1') ?? data, 'Version') }) },
  progress: {
    property: 'Upgrade',
    read: (properties) => {
      const text = stringAt(properties, 'Upgrade') ?? '';
      if (text.startsWith('Failed')) return { state: 'failed', error: text };
      if (text.startsWith('Successful')) return { state: 'installing' };
      return text.startsWith('Version') ? { state: 'downloading' } : undefined;
    },
  },
  queryVersion: async (send) => readField(readField(await send('Status', 2), 'StatusFWR'), 'Version'),
  // The builds `minimal` and `safeboot` run only in the middle of an update. Their suffix stays, so they never match
  // the target version.
  shortenVersion: (reported) => (/minimal|safeboot/.test(reported) ? reported : reported.replace(/\(.*$/s, '')),
};

const shelly: FirmwareDialect = {
  urlLengthMax: Infinity,
  order: (send, { url }) => send('Shelly.Update', { url }),
  events: {
    ota_begin: () => ({ progress: { state: 'downloading' } }),
    ota_progress: (data) => ({ progress: { state: 'downloading', percent: percentAt(data, 'progress_percent') } }),
    ota_success: () => ({ progress: { state: 'installing' } }),
    ota_error: (data) => ({ progress: { state: 'failed', error: stringAt(data, 'msg') } }),
  },
  queryVersion: async (send) => readField(await send('Shelly.GetDeviceInfo', {}), 'ver'),
};

/** The implementation for each value of the rollout's `protocol` field. */
export const dialects: Readonly<Record<FirmwareProtocol, FirmwareDialect>> = {
  json,
  jetlinks,
  thingsboard,
  tasmota,
  shelly,
};
