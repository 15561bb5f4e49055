import type { Logger } from '../../../base/logger.ts';
import type { DeviceProtocol } from '../../devices/api/device.ts';
import type { BrokerDevices } from './device-view.ts';
import { RetainedReplay } from './retained-replay.ts';

/**
 * Creates what all clients of a broker share to reach the device gateway, which turns their messages into device events
 * and sends them commands. `accept` introduces a client to the gateway. `protocol` is the device protocol; without it,
 * devices send JSON on topics such as `{product}/{device}/report`.
 */
export function createBrokerDevices(
  accept: BrokerDevices['accept'],
  protocol: DeviceProtocol | undefined,
  logger: Logger,
): BrokerDevices {
  // The name of a combined protocol joins the names of its parts with `+`.
  const hasJson = protocol === undefined || protocol.name.split('+').includes('json');
  // A device of the JSON protocol may subscribe to `{product}/{device}/#`, which includes its commands.
  const findCommandFilter = (filter: string): string | undefined =>
    hasJson && /^[^/]+\/[^/]+\/#$/.test(filter) && protocol?.claimsFilter?.(filter) !== true
      ? `${filter.slice(0, -1)}command/#`
      : undefined;
  // A message that nobody receives may come from a device that uses the wrong topic, so it causes a warning. With a
  // custom `protocol`, that mistake is likely, and there is one warning for each first topic level. Without one, such
  // messages are normal MQTT traffic, and there is only a single warning.
  const warningsMax = protocol === undefined ? 1 : 64;
  const warnedFirstLevels = new Set<string>();
  const reportUnwanted = (topic: string): void => {
    if (warnedFirstLevels.size === warningsMax) return;
    // The advice below would be wrong for the topic of a report. The gateway has logged why it did not take that one.
    if (protocol === undefined && /^[^/]+\/[^/]+\/report$/.test(topic)) return;
    const [first = ''] = topic.slice(0, 200).split('/', 1);
    if (warnedFirstLevels.has(first)) return;
    warnedFirstLevels.add(first);
    const form = protocol === undefined ? '{product}/{device}/report' : 'a topic of its protocol';
    const message = `an MQTT message had no subscriber; if it comes from a device, send it to ${form}`;
    logger.warn(message, { topic: topic.slice(0, 200) });
  };
  // Some protocols use one topic for all devices. Such a topic is private: its messages go only to the gateway, so that
  // no device sees those of another. The devices of tenants use the protocols in `forTenants`.
  const tenantProtocol = protocol?.forTenants?.find((one) => one.isPrivateTopic !== undefined);
  const isPrivateTopic = (topic: string, tenant: string | undefined): boolean =>
    (tenant === undefined ? protocol : tenantProtocol)?.isPrivateTopic?.(topic) === true;
  return {
    accept,
    hasJson,
    findCommandFilter,
    isPrivateTopic,
    reportUnreceived: reportUnwanted,
    replay: new RetainedReplay(),
  };
}
