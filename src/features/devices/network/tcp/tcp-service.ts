import type { Framing } from '../../api/device.js';
import { type Accept, type ComponentContext, pausedMessage } from '../clients/component-context.js';
import type { FrameClient } from '../clients/frame-client.js';
import type { ConnectionService } from '../clients/socket-component.js';
import { frameConnection } from './framed-connection.js';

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
