import { ByteWriter } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import { Alarm } from '../../../base/time/alarm.ts';
import type { Layer } from '../../../io/transport/layered-listener.ts';
import { handshakeRotationMs, handshakesReadMax } from '../../../io/transport/throttled-handshakes.ts';
import type { LoginQueue, PendingLogin } from './login-queue.ts';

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
 * Maximum wait of a client for its handshake. It is far above the timeouts of clients, which then close and retry by
 * themselves. If the broker closes first, libmosquitto takes that for a fatal error, and never reconnects.
 */
const handshakeWaitMsMax = 600_000;

/**
 * Creates the step of a broker's listener that comes just before TLS. It delays connections while the TLS layer or the
 * login queue is overloaded, as when a whole fleet reconnects, so that no handshake is wasted on a client that would
 * time out. The step gets each new connection (`arrival`), and calls `pass` to hand it on to TLS.
 *
 * The login queue limits how many logins run concurrently. A TLS handshake does not count towards that limit, because a
 * small device needs seconds for it, and would keep other logins waiting that long.
 *
 * Once a client has waited for `connectTimeoutMs`, one handshake starts at each check even if the logins are crowded.
 * Otherwise clients without TLS could keep all others out.
 */
export function createAdmissionLayer(
  clock: Clock,
  logins: Pick<LoginQueue, 'isCrowded' | 'createHandshakeQueue'>,
  connectTimeoutMs: number,
): Layer {
  const waiting = logins.createHandshakeQueue();
  let startedInRotation = 0;
  const schedule = (): void => alarm.set(clock.now() + (logins.isCrowded ? crowdedCheckMs : handshakeRotationMs));
  const mayPass = (): boolean => startedInRotation < startsPerRotation && !logins.isCrowded;
  const alarm = new Alarm(clock, () => {
    const now = clock.now();
    if (logins.isCrowded && now - (waiting.oldest?.sinceMs ?? now) >= connectTimeoutMs) waiting.take(now)?.begin();
    for (startedInRotation = 0; waiting.size > 0 && mayPass(); startedInRotation += 1) waiting.take(now)?.begin();
    if (waiting.size + startedInRotation > 0) schedule();
  });
  return (arrival, { pass, restartTimeout }) => {
    if (waiting.size === 0 && mayPass()) {
      startedInRotation += 1;
      schedule();
      pass(arrival);
      return;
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
      restartTimeout(handshakeWaitMsMax);
      schedule();
    };
    const dequeue = (): void => void waiting.delete(client);
    const begin = (): void => {
      stream.off('data', onData).off('end', dequeue).off('close', dequeue).pause().unshift(hello.view());
      restartTimeout();
      pass(arrival);
    };
    const client: PendingLogin = { remote, begin };
    stream.on('data', onData).on('end', dequeue).on('close', dequeue).resume();
  };
}
