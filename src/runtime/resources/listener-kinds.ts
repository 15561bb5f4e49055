import { findAddress } from '../../core/address.js';
import { ClusterError, readField } from '../../core/errors.js';
import { withoutUndefined } from '../../core/option-checks.js';
import type { ResourceDocument, ResourceKind } from '../../spi/resource-kind.js';
import type { ClusterNode } from '../cluster-node.js';
import { createMqttBroker } from '../mqtt-broker.js';
import { createMqttGateway } from '../mqtt-gateway.js';
import { importCode } from './resource-code.js';
import type { ResourceOptions } from './resource-options.js';

interface Listener {
  readonly address: string;
  start(): Promise<void>;
  stop(): Promise<void>;
}

/** The kind `mqtt-broker`. Its fields are the options of `createMqttBroker`. */
export function createBrokerKind(node: ClusterNode): ResourceKind {
  return createListenerKind(node, ({ fields }) => createMqttBroker(node, fields));
}

/** The kind `mqtt-gateway`. Its fields are the options of `createMqttGateway`; `protocol` and `authenticate` name modules that export them. */
export function createGatewayKind(node: ClusterNode, { codeKey, protocol }: ResourceOptions): ResourceKind {
  return createListenerKind(node, async (document) => {
    const options: Record<string, unknown> = withoutUndefined({ protocol, ...document.fields });
    for (const field of ['protocol', 'authenticate'].filter((name) => name in document.fields)) {
      const exported = await importCode(document, field, codeKey);
      options[field] = readField(exported, field) ?? readField(readField(exported, 'default'), field);
      if (options[field] === undefined) {
        throw new ClusterError('invalid-options', `${field}: the module must export it`);
      }
    }
    return createMqttGateway(node, options);
  });
}

/** `create` checks the options and opens nothing. */
function createListenerKind(
  node: ClusterNode,
  create: (document: ResourceDocument) => Listener | Promise<Listener>,
): ResourceKind {
  const open = async (document: ResourceDocument): Promise<Listener> => {
    const listener = await create(document);
    try {
      await listener.start();
    } catch (error) {
      await listener.stop();
      throw error;
    }
    return listener;
  };
  return {
    stage: 'listener',
    check: async (document) => void (await create(document)),
    start: async (first) => {
      let listener = await open(first);
      return {
        update: async (document) => {
          await checkPortIsFree(node, (await create(document)).address, listener.address);
          await listener.stop();
          listener = await open(document);
        },
        stop: () => listener.stop(),
      };
    },
  };
}

/** Clients stay connected to the old port while the new port cannot be opened. */
async function checkPortIsFree({ parts }: ClusterNode, wanted: string, used: string): Promise<void> {
  const address = findAddress(wanted);
  if (address === undefined || address.port === findAddress(used)?.port) return;
  const trial = await parts.deviceConnections.listen(address, (connection) => connection.destroy());
  await trial.close();
}
