/** Compatibility with nodes of release 2ec91f2, which have no device directory. */
import { isFromOtherCluster } from '../../../cluster/access/system-names.ts';
import { readField } from '../../../base/errors.ts';
import type { BusEvent, BusSubscription } from '../../../cluster/bus/api.ts';
import { findCapturedName } from './device-name.ts';
import type { DirectoryContext } from './directory-context.ts';
import type { HeldDevices } from './held-devices.ts';

/**
 * Enters the devices of old nodes in the directory, by converting their unversioned `online` and `offline` events into
 * claims, the updates that tell a device's record where it is connected. A subscription group ensures that one newer
 * node handles each event.
 */
export function followOldNodes({ bus, members, clock }: DirectoryContext, localDevices: HeldDevices): BusSubscription {
  const onEvent = (event: BusEvent): void => {
    const { value, source: node, topic } = event;
    const epoch = members.get(node);
    if (readField(value, 'version') !== undefined || readField(value, 'node') !== node || epoch === undefined) return;
    const name = findCapturedName(event.captures);
    if (name === undefined || isFromOtherCluster(event)) return;
    const readString = (field: string): string => String(readField(value, field)).slice(0, 200);
    const claimFields = { node, epoch, isOld: true, clientId: readString('clientId') };
    if (topic.endsWith('/offline')) {
      // The last argument delays the claim briefly, in case the device reconnects.
      localDevices.sendClaimForAbsentDevice(
        name,
        { ...claimFields, state: 'offline', reason: readString('reason') },
        true,
      );
    } else {
      localDevices.sendClaimForAbsentDevice(name, {
        ...claimFields,
        state: 'online',
        session: localDevices.versions.next(clock.wallMs()),
      });
    }
  };
  const patterns = ['online', 'offline'].map((state) => `/device/{product}/{device}/${state}`);
  return bus.subscribe(patterns, onEvent, {
    id: 'devices of old nodes',
    group: { name: 'scalebus.devices', strategy: 'by-key' },
  });
}
