/** The service of firmware rollouts. Each "wire" declares one of its methods. */
import { call, stream } from '../../cluster/rpc/contract.ts';
import { contractOf, defineWire, idempotent } from '../../host/operations/wire.ts';
import type { FirmwareOrder } from '../devices/api/device-services.ts';
import type { RolloutDevicePage, RolloutDeviceQuery, RolloutStatus } from './api.ts';
import type { CachedFirmwareStatus } from './firmware-status-cache.ts';
import type { Progress } from './machine/firmware-status.ts';

/** The device scope of the user on whose behalf a call is made. Without it, all devices are allowed. */
export interface ScopedRequest {
  readonly scope?: readonly string[] | undefined;
}

/** The input of a call about one rollout. */
export type RolloutRequest<More = unknown> = ScopedRequest & { readonly name: string } & More;

/** The service of every node that has loaded a rollout. Each instance forwards calls to the leader. */
export const rolloutService = {
  name: 'scalebus.rollouts',
  version: '1.0.0',
  absent: { code: 'not-found', text: 'the cluster has no rollout: apply a document of the kind rollout', waitMs: 1000 },
} as const;

/** Timeout of a call. It is long enough to span a leader failover. */
export const leaderWaitMs = 30_000;

/** The methods for users and tools. `retry` is not idempotent, because a device may have failed again in between. */
export const wires = {
  list: defineWire(rolloutService, 'list', call<ScopedRequest | undefined, readonly RolloutStatus[]>(idempotent)),
  status: defineWire(rolloutService, 'status', call<RolloutRequest, RolloutStatus>(idempotent)),
  devices: defineWire(
    rolloutService,
    'devices',
    call<RolloutRequest<RolloutDeviceQuery>, RolloutDevicePage>(idempotent),
  ),
  pause: defineWire(rolloutService, 'pause', call<RolloutRequest, RolloutStatus>(idempotent)),
  resume: defineWire(rolloutService, 'resume', call<RolloutRequest, RolloutStatus>()),
  cancel: defineWire(rolloutService, 'cancel', call<RolloutRequest, RolloutStatus>(idempotent)),
  retry: defineWire(rolloutService, 'retry', call<RolloutRequest<{ readonly device?: string }>, RolloutStatus>()),
  watch: defineWire(rolloutService, 'watch', stream<RolloutRequest, RolloutStatus>()),
};

/**
 * The methods for other nodes:
 * - `order` returns the update order for a device that requests one, or `null`.
 * - `isUpdating` returns whether a device has an unfinished order.
 * - `heard` returns the version and progress that the called node has received from a device.
 * - `keep` caches the progress of a device on the called node, so that it survives a failure of the caller.
 */
export const memberWires = {
  order: defineWire(rolloutService, 'order', call<{ readonly device: string }, FirmwareOrder | null>(idempotent)),
  isUpdating: defineWire(rolloutService, 'isUpdating', call<{ readonly device: string }, boolean>(idempotent)),
  heard: defineWire(rolloutService, 'heard', call<{ readonly device: string }, CachedFirmwareStatus>(idempotent)),
  keep: defineWire(
    rolloutService,
    'keep',
    call<{ readonly device: string; readonly progress: Progress }, null>(idempotent),
  ),
};

export const rolloutContract = contractOf(
  rolloutService,
  Object.values({ ...wires, ...memberWires }).map((wire) => ({ wire })),
);
