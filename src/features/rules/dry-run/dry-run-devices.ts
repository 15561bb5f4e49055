/**
 * Simulates the device directory for a dry run, in which rules run on given events and send nothing. The user describes
 * each device with the attributes that expressions can read: `labels`, `settings`, desired values (`wanted`) and last
 * reported values (`latest`).
 */
import { createSubscriptionFilter } from '../../../cluster/bus/subscription-filter.ts';
import type { Clock } from '../../../base/clock.ts';
import { ClusterError } from '../../../base/errors.ts';
import { silentLogger } from '../../../base/logger.ts';
import { hasFields } from '../../../base/value-paths.ts';
import type { LastValue } from '../../devices/api/device-attributes.ts';
import { nameToRef, toName } from '../../devices/api/device-names.ts';
import { reportTopic } from '../../devices/api/device-topic.ts';
import type { FindModel } from '../check/model-check.ts';
import { DeviceCache, type AttributesLease } from '../attributes/device-cache.ts';
import { attributeTypes, findTopicDevice, reportEnd } from '../attributes/attribute-names.ts';
import { findReportMs, mergeValues, reportToValues } from '../attributes/known-device.ts';
import type { DryRunDevice } from '../rule-view.ts';
import type { DeviceFeed } from '../state/rule-host.ts';

const devicesMax = 1000;
const cacheBytesMax = 16 * 2 ** 20;

/** Validates the simulated devices from a request or from flags. Throws `invalid-options` or `invalid-value`. */
export function readDryRunDevices(input: unknown = {}): ReadonlyMap<string, DryRunDevice> {
  const example = '{"boiler/b1": {"settings": {"limit": 90}}}';
  if (!hasFields(input) || Object.keys(input).length > devicesMax) {
    throw new ClusterError('invalid-options', `devices: give at most ${devicesMax} by name, as in ${example}`);
  }
  return new Map(Object.entries(input).map(([name, device]) => [toName(name), readDevice(name, device)]));
}

/** The device attributes that the rules of a dry run read. */
export interface DryRunAttributes extends AttributesLease {
  /** Records the values of a report, even if no rule has requested its device yet. */
  onEvent(topic: string, value: unknown): void;
}

/** Creates a source of attributes that knows only the given devices. A dry run never reads the real directory. */
export function createDryRunAttributes(
  clock: Clock,
  devices: ReadonlyMap<string, DryRunDevice> = new Map(),
  findModel?: FindModel,
): DryRunAttributes {
  const reported = new Map<string, readonly LastValue[]>();
  const valuesOf = (name: string): readonly LastValue[] =>
    reported.get(name) ?? reportToValues({ properties: devices.get(name)?.latest }, 0);
  const cache = new DeviceCache({
    clock,
    logger: silentLogger,
    findBytesMax: () => cacheBytesMax,
    readDevice: async (name) => {
      const { labels = {}, settings = {}, wanted = {} } = devices.get(name) ?? {};
      const model = findModel?.(nameToRef(name).product);
      return { state: 'unknown', model, labels, settings, wanted: { values: wanted, version: 0 } };
    },
    readValues: async (name) => valuesOf(name),
  });
  const onEvent: DryRunAttributes['onEvent'] = (topic, value) => {
    const name = topic.endsWith(reportEnd) ? findTopicDevice('', topic) : undefined;
    if (name === undefined) return;
    reported.set(name, mergeValues(valuesOf(name), reportToValues(value, findReportMs(value, clock.wallMs()))));
  };
  return { cache, onEvent, ready: async () => undefined, close: () => undefined };
}

/**
 * Creates a feed of the given devices for rules with `total`, which aggregate over many devices. The latest values of
 * the devices have the time `startMs`.
 */
export function createDryRunFeed(startMs: number, devices: ReadonlyMap<string, DryRunDevice> = new Map()): DeviceFeed {
  return {
    follow: () => ({ ready: Promise.resolve(), stop: () => undefined }),
    async *list(patterns) {
      const filter = createSubscriptionFilter(patterns);
      const all = Array.from(devices, ([device, { labels = {} }]) => ({ device, labels }));
      yield all.filter(({ device }) => filter.accepts(reportTopic(nameToRef(device))));
    },
    read: async (device) => {
      const { latest: properties = {} } = devices.get(device) ?? {};
      return { properties, timesMs: Object.fromEntries(Object.keys(properties).map((name) => [name, startMs])) };
    },
  };
}

function readDevice(name: string, input: unknown): DryRunDevice {
  const allowedFields = Object.keys(attributeTypes);
  const refuse = (what: string): ClusterError => new ClusterError('invalid-options', `device ${name}: give ${what}`);
  if (!hasFields(input) || Object.keys(input).some((part) => !allowedFields.includes(part))) {
    throw refuse(`an object with some of ${allowedFields.join(', ')}, as in {"settings": {"limit": 90}}`);
  }
  const readObjectField = (part: string): Readonly<Record<string, unknown>> => {
    const fields = input[part] ?? {};
    if (hasFields(fields)) return fields;
    throw refuse(`${part} as an object`);
  };
  const labels = Object.entries(readObjectField('labels')).map(([label, text]) => {
    if (typeof text === 'string') return [label, text] as const;
    throw refuse(`the label ${label} as a string`);
  });
  return {
    labels: Object.fromEntries(labels),
    settings: readObjectField('settings'),
    wanted: readObjectField('wanted'),
    latest: readObjectField('latest'),
  };
}
