import { topicSegment } from '../../../base/topic.ts';
import { busRootOf, findTenant, toOwnName } from '../../../base/tenant-names.ts';

/** The name of a device. `DeviceRef` has these fields. */
interface DeviceName {
  readonly product: string;
  readonly id: string;
}

/**
 * The common prefix of all bus topics of a device. Product, id and event are external names, so each becomes one
 * escaped segment.
 *
 *     /device/{product}/{device}/online
 *     /device/{product}/{device}/offline
 *     /device/{product}/{device}/message/property/report
 *     /device/{product}/{device}/message/event/{event}
 *     /device/{product}/{device}/command/{name}           handled by the gateway that holds the device
 *     /device/{product}/{device}/request/{name}           handled by a service
 *
 * The device of a tenant has these topics below `/$tenant/{tenant}`, with the tenant's own name of its product.
 */
export function deviceTopic(device: DeviceName): string {
  const { product, id } = device;
  return `${busRootOf(findTenant(product))}/device/${topicSegment(toOwnName(product))}/${topicSegment(id)}`;
}

/** The topic of the reports of a device. */
export function reportTopic(device: DeviceName): string {
  return `${deviceTopic(device)}/message/property/report`;
}

/** The topic of the events of a device that have this name. */
export function eventTopic(device: DeviceName, event: string): string {
  return `${deviceTopic(device)}/message/event/${topicSegment(event)}`;
}

/** The topic that announces that a device has connected. */
export function onlineTopic(device: DeviceName): string {
  return `${deviceTopic(device)}/online`;
}

/** The topic that announces that a device has disconnected. */
export function offlineTopic(device: DeviceName): string {
  return `${deviceTopic(device)}/offline`;
}

/** The topic for sending a command: `bus.request(commandTopic(device, 'fan'), input)`. */
export function commandTopic(device: DeviceName, name: string): string {
  return `${deviceTopic(device)}/command/${topicSegment(name)}`;
}

/** The topic on which a device's request with this name reaches its responder. */
export function requestTopic(device: DeviceName, name: string): string {
  return `${deviceTopic(device)}/request/${topicSegment(name)}`;
}

/** The pattern of the requests that every node with a gateway handles. */
export const commandPattern = '/device/{product}/{device}/command/{name}';

/** The pattern by which gateways learn that a device has connected to another gateway. */
export const onlinePattern = '/device/{product}/{device}/online';
