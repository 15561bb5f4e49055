import { ClusterError } from '../../../../base/errors.ts';
import type { Connection } from '../../../../io/transport/connections.ts';
import type { DisconnectReason, Framing } from '../../api/device.ts';
import type { ComponentContext } from '../clients/component-context.ts';
import { FrameClient } from '../clients/frame-client.ts';
import { Framer } from '../framing/framer.ts';
import type { UnauthenticatedConnection } from '../../../../io/transport/unauthenticated-limit.ts';

export interface FramedOptions {
  readonly framing: Framing;
  readonly user?: string | undefined;
  /**
   * Counts an inbound connection against the listener's limit on unauthenticated connections, until `leave` is called.
   */
  readonly unauthenticated?: UnauthenticatedConnection;
  readonly onEnd: (end: DisconnectReason) => void;
}

/**
 * Adapts a device's TCP or TLS connection, inbound or outbound, to the gateway. It splits the byte stream into frames
 * (messages) as `framing` says, and passes them to the returned client, which the caller must still open.
 */
export function frameConnection(
  context: ComponentContext,
  connection: Connection,
  { framing, user, unauthenticated: stranger, onEnd }: FramedOptions,
): FrameClient {
  const { remote } = connection;
  const framer = new Framer(framing, context.settings.messageBytesMax);
  // Set once the client has closed or the stream is malformed. Further bytes are then ignored.
  let isClosed = false;
  const client = new FrameClient(context, {
    remote,
    user,
    unauthenticated: stranger,
    hasDelimiter: framing.delimiter !== undefined,
    write: (frame) => {
      const bytes = framer.wrap(frame);
      if (bytes === undefined) throw new ClusterError('invalid-value', 'the message contains the delimiter of frames');
      if (connection.bufferedBytes > context.settings.bufferedBytesMax) {
        throw new ClusterError('overloaded', `${remote} does not read its messages`);
      }
      connection.write(bytes);
    },
    setReading: (isReading) => (isReading ? connection.resume() : connection.pause()),
    close: () => {
      isClosed = true;
      connection.resume();
      connection.end();
    },
    onFinished: onEnd,
  });
  connection.listen({
    onBytes: (bytes) => {
      if (isClosed) return;
      stranger?.addReceivedBytes(bytes.length);
      const { skippedBytes } = framer;
      const error = framer.push(bytes, client.onFrame);
      if (framer.skippedBytes > skippedBytes) {
        const reason = `${framer.skippedBytes} bytes were outside a frame: check the option frame, unless they are a heartbeat`;
        // A modem sends heartbeats continually, so log only once per connection.
        if (skippedBytes === 0) context.reportDrop(remote, reason);
        else context.counters.dropped += 1;
        client.onAlive();
      }
      if (error === undefined) {
        client.proceed();
        return;
      }
      isClosed = true;
      context.reportRefusal('malformed', remote, error);
      client.onEnd('protocol');
      connection.destroy();
    },
    onDrain: () => undefined,
    onClosed: (end) => {
      stranger?.leave();
      if (!isClosed && framer.waitingBytes > 0) {
        context.reportRefusal(
          'malformed',
          remote,
          `the connection ended ${framer.waitingBytes} bytes into a frame: check the option frame`,
        );
      }
      client.onEnd(end === 'ended' ? 'left' : 'lost');
    },
  });
  return client;
}
