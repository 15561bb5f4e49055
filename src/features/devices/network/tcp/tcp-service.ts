import type { Framing } from '../../api/device.ts';
import { type Accept, type ComponentContext, pausedMessage } from '../clients/component-context.ts';
import type { FrameClient } from '../clients/frame-client.ts';
import type { ConnectionService } from '../clients/socket-component.ts';
import { frameConnection } from './framed-connection.ts';

/** Serves devices that connect by TCP or TLS. */
export function createTcpService(context: ComponentContext, accept: Accept, framing: Framing): ConnectionService {
  const clients = new Set<FrameClient>();
  const { counters } = context;
  context.changes.add(() => {
    for (const client of clients) client.proceed();
  });
  return {
    clients,
    onConnection: (connection, unauthenticated) => {
      if (context.settings.paused) {
        context.reportDrop(connection.remote, pausedMessage);
        unauthenticated.leave();
        connection.destroy();
        return;
      }
      const onEnd = (): void => {
        clients.delete(client);
        counters.connections = clients.size;
      };
      const client = frameConnection(context, connection, { framing, unauthenticated, onEnd });
      counters.connections = clients.add(client).size;
      void client.admit(accept, connection.certificate);
    },
    stop: () => {
      for (const client of clients) client.close('stopping');
    },
  };
}
