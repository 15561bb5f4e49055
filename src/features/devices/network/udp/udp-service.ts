import { ClusterError } from '../../../../base/errors.ts';
import { datagramBytesMax } from '../../../../base/limits.ts';
import type { DatagramSocket } from '../../../../io/transport/datagrams.ts';
import { type Accept, type ComponentContext, pausedMessage } from '../clients/component-context.ts';
import { FrameClient } from '../clients/frame-client.ts';
import type { DatagramService } from '../clients/socket-component.ts';

/** Serves devices that send one frame in each datagram. Commands go to the address of a device's latest message. */
export function createUdpService(context: ComponentContext, accept: Accept, socket: DatagramSocket): DatagramService {
  const clients = new Map<string, FrameClient>();
  /** Also counts closed clients that still have a backlog. */
  let clientCount = 0;
  const onFinished = (): void => void (clientCount -= 1);
  const open = (remote: string): FrameClient | undefined => {
    if (!context.hasCapacity(clientCount, remote)) return undefined;
    const write = (frame: Uint8Array): void => {
      if (frame.length > datagramBytesMax) {
        throw new ClusterError('too-large', `a datagram has at most ${datagramBytesMax} bytes`);
      }
      socket.send(remote, frame);
    };
    const client = new FrameClient(context, { remote, write, close: () => void clients.delete(remote), onFinished });
    clientCount += 1;
    clients.set(remote, client);
    void client.admit(accept);
    return client;
  };
  return {
    onDatagram: (from, bytes) => {
      const { paused, messageBytesMax } = context.settings;
      if (paused) context.reportDrop(from, pausedMessage);
      else if (bytes.length > messageBytesMax) {
        context.reportRefusal('malformed', from, `a datagram has more than ${messageBytesMax} bytes`);
      } else {
        const client = clients.get(from) ?? open(from);
        client?.onFrame(bytes);
        client?.proceed();
      }
    },
    stop: () => {
      for (const client of clients.values()) client.close('stopping');
    },
  };
}
