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
const startsPerRotation = handshakesReadMax - 2;
const crowdedCheckMs = 20;
/** The size of one TLS record. Reading pauses if a waiting connection sends more. */
const helloBytesMax = 16_384;

/**
 * Creates the step of a broker's listener that comes just before TLS. It delays connections while the TLS layer or the
 * login queue is overloaded, as when a whole fleet reconnects, so that no handshake is wasted on a client that would
 * time out. The step gets each new connection (`arrival`), and calls `pass` to hand it on to TLS.
 *
 * The login queue limits how many logins run concurrently. A TLS handshake does not count towards that limit, because a
 * small device needs seconds for it, and would keep other logins waiting that long. There is no timeout here, because
 * the listener closes a connection that waits too long.
 */
export function createAdmissionLayer(
  clock: Clock,
  logins: Pick<LoginQueue, 'isCrowded' | 'createHandshakeQueue'>,
): Layer {
  const waiting = logins.createHandshakeQueue();
  let startedInRotation = 0;
  const schedule = (): void => alarm.set(clock.now() + (logins.isCrowded ? crowdedCheckMs : handshakeRotationMs));
  const mayPass = (): boolean => startedInRotation < startsPerRotation && !logins.isCrowded;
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
    // Keep reading while the connection waits, because a stream reports that the client has closed only if it is read.
    // The connection joins the queue when its first bytes arrive, so a client that never sends anything takes no
    // handshake away from the others.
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
