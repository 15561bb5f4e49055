import type { Clock } from '../../../core/clock.js';
import { OverloadQueue } from '../../../core/collections/overload-queue.js';
import { Alarm } from '../../../core/time/alarm.js';
import type { Layer } from '../../../io/transport/layered-listener.js';
import type { LoginQueue } from './login-queue.js';

/** The hello of a connection that has waited is read already, so TLS answers it at once, in up to some milliseconds. */
const passesPerTurn = 8;
const crowdedCheckMs = 20;

/**
 * Holds connections back before their TLS handshakes while enough logins wait, so that no handshake is spent on a client that would time out. A
 * handshake takes no place among the logins, because a small device needs seconds for it. The listener closes a connection that waits too long.
 */
export function createAdmissionLayer(clock: Clock, logins: Pick<LoginQueue, 'isCrowded'>): Layer {
  const waiting = new OverloadQueue<() => void>();
  const alarm = new Alarm(clock, () => {
    for (let count = 0; count < passesPerTurn && !logins.isCrowded; count += 1) waiting.take(clock.now())?.();
    if (waiting.size > 0) alarm.set(clock.now() + (logins.isCrowded ? crowdedCheckMs : 1));
  });
  return (arrival, { pass }) => {
    if (waiting.size === 0 && !logins.isCrowded) return pass(arrival);
    const forget = (): void => void waiting.delete(proceed);
    const proceed = (): void => {
      arrival.stream.off('close', forget);
      pass(arrival);
    };
    arrival.stream.once('close', forget);
    waiting.add(proceed, clock.now());
    alarm.set(clock.now() + crowdedCheckMs);
  };
}
