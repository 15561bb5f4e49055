import type { Given } from '../../../config/field.ts';
import { choice, count, data, duration, fields, withMethods } from '../../../config/kinds.ts';
import type { DeviceProtocol } from './device.ts';
import { quotaFields } from '../../../cluster/access/quota-fields.ts';

/** How a gateway behaves. */
export const gatewayLimits = fields({
  /**
   * When a device's QoS 1 message is acknowledged. `accepted`: as soon as this node's bus has accepted it. `written`,
   * `delivered` and `handled` are the levels of `publishConfirmed`: they cost a round trip, and the device sends an
   * unconfirmed message again. In a cluster with data it also waits, for up to 20 s, until all streams, bridges
   * and rules have the message.
   */
  acknowledge: choice(['accepted', 'written', 'delivered', 'handled'], { defaultValue: 'accepted' }),
  /** Timeout for a confirmation. 1s to 30s is sensible. */
  acknowledgeTimeoutMs: duration({ defaultValue: '5s' }),
  /** Timeout for a device's reply to a command. An earlier deadline of the caller takes precedence. */
  commandTimeoutMs: duration({ defaultValue: '30s' }),
  /** Maximum number of pending commands per device. Further ones are refused with `overloaded`. */
  commandsPerDeviceMax: count({ defaultValue: 32 }),
  /** Maximum number of pending commands across all devices of this gateway. */
  commandsMax: count({ defaultValue: 10_000 }),
  /**
   * Resource limits per user on this listener. Anonymous clients share one quota. In a broker, the broker's `quotas`
   * apply instead.
   */
  quotas: quotaFields,
});

/** How a gateway behaves. */
export interface GatewayOptions extends Given<typeof gatewayLimits> {}

/** The options of every gateway. */
export const gatewayFields = fields({
  /** Translates between the messages of the devices and those of the bus. @defaultValue JSON */
  protocol: withMethods<DeviceProtocol>('a device protocol with name, decode, findCommandTarget and encode', [
    'decode',
    'encode',
    'findCommandTarget',
  ]),
  ...gatewayLimits.shape,
});

/** The fields that a resource has in place of the objects that a program passes. */
export const moduleFields = fields({
  /**
   * The protocol of the devices: the name of a built-in one, a profile, `!file` with a profile or a module, or an array
   * of these.
   * @defaultValue JSON
   */
  protocol: data(),
  /** `!file` with a module that exports `authenticate`. */
  authenticate: data(),
});
