import { ByteWriter } from '../../../base/bytes.js';
import type { Clock } from '../../../base/clock.js';
import { Alarm } from '../../../base/time/alarm.js';
import type { Layer } from '../../../io/transport/layered-listener.js';
import { handshakeRotationMs, handshakesReadMax } from '../../../io/transport/throttled-handshakes.js';
import type { LoginQueue, PendingLogin } from './login-queue.js';

/**
 * Number of handshakes started per rotation. The TLS layer reads from at most `handshakesReadMax` sockets at a time,
 * and swaps them at a short interval, the rotation. Starting more would make handshakes pile up there and share its
 * time until all of them time out.
 */
const passesPerRotation = handshakesReadMax - 2;
const crowdedCheckMs = 20;
/** The size of one TLS record. Reading pauses if a waiting connection sends more. */
const helloBytesMax = 16_384;

/**
 * Creates the step of a broker's listener that comes just before TLS. It delays connections while the TLS layer or the
 * login queue is overloaded, as when a whole fleet reconnects, so that no handshake is wasted on a client that would
 * time out. `pass` hands a connection on to TLS.
 *
 * A handshake does not count against the concurrency limit of logins, because a small device needs seconds for it. The
 * listener closes a connection that waits too long.
 */
export function createAdmissionLayer(
  clock: Clock,
  logins: Pick<LoginQueue, 'isCrowded' | 'createHandshakeQueue'>,
): Layer {
  const waiting = logins.createHandshakeQueue();
  let startedInRotation = 0;
  const schedule = (): void => alarm.set(clock.now() + (logins.isCrowded ? crowdedCheckMs : handshakeRotationMs));
  const mayPass = (): boolean => startedInRotation < passesPerRotation && !logins.isCrowded;
  const alarm = new Alarm(clock, () => {
    for (startedInRotation = 0; waiting.size > 0 && mayPass(); startedInRotation += 1) {
      waiting.take(clock.now())?.begin();
    }
    if (waiting.size + startedInRotation > 0) schedule();
  });
  return (arrival, { pass }) => {
    if (waiting.size === 0 && mayPass()) {
      startedInRotation += 1;
      schedule();
      return pass(arrival);
    }
    // Read while waiting, because a stream reports its end only if it is read. A connection is queued at its first
    // bytes, so a silent one is never scheduled.
    const { stream, remote } = arrival;
    // Buffers the TLS ClientHello, which `begin` pushes back into the stream.
    const hello = new ByteWriter();
    const onData = (chunk: Uint8Array): void => {
      hello.bytes(chunk);
      if (hello.length > helloBytesMax) stream.pause();
      // Only the first chunk queues the connection.
      if (hello.length > chunk.length) return;
      waiting.add(client, clock.now());
      schedule();
    };
    const dequeue = (): void => void waiting.delete(client);
    const begin = (): void => {
      stream.off('data', onData).off('end', dequeue).off('close', dequeue).pause().unshift(hello.view());
      pass(arrival);
    };
    const client: PendingLogin = { remote, begin };
    stream.on('data', onData).on('end', dequeue).on('close', dequeue).resume();
  };
}
