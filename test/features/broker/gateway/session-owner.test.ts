import type { DeviceClient } from '../../../../src/features/devices/api/device.ts';
import type { SessionRequest } from '../../../../src/features/devices/api/session-owner.ts';
import { checkSessionOwner } from '../../../testing/conformance/session-owner.ts';
import { simulatedWaiter } from '../../../testing/simulated-waiter.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';
import { RecordingOwner } from './mqtt-fixture.ts';

checkSessionOwner({ describe, it }, 'a program', () => {
  const clients = new Map<string, DeviceClient>();
  const features = { retain: false, sharedSubscriptions: false };
  const onConnect = (request: SessionRequest): void => {
    if (request.cancel.cancelled) return;
    const clientId = request.clientId === '' ? `auto-${clients.size}` : request.clientId;
    clients.get(clientId)?.close('taken-over');
    const onEnded = (): void => void clients.delete(clientId);
    const client = request.accept({ clientId, allows: () => true, features, onEnded });
    if (client === undefined) return;
    clients.set(clientId, client);
    new RecordingOwner().take(client);
  };
  return { ...simulatedWaiter(new Simulator({ seed: 1 })), owner: { onConnect } };
});
