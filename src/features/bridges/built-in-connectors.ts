import type { ConnectorEntry } from './file/read-bridge.ts';
import { mqttConnector } from './mqtt/mqtt-connector.ts';

/**
 * The built-in connectors, by the field `type`. Without that field, the first connector that has the URL scheme is
 * used.
 */
export const builtInConnectors: Readonly<Record<string, ConnectorEntry>> = {
  mqtt: {
    schemes: ['tcp', 'mqtt', 'mqtt-tcp'],
    tlsSchemes: ['ssl', 'tls', 'mqtts', 'tls+mqtt-tcp'],
    load: () => Promise.resolve(mqttConnector),
  },
  kafka: {
    schemes: ['kafka'],
    tlsSchemes: ['kafkas'],
    load: async () => (await import('./connectors/kafka/kafka-connector.ts')).kafkaConnector,
  },
  http: {
    schemes: ['http'],
    tlsSchemes: ['https'],
    load: async () => (await import('./connectors/http/http-connector.ts')).httpConnector,
  },
  postgresql: {
    schemes: ['postgresql', 'postgres'],
    tlsSchemes: [],
    load: async () => (await import('./connectors/sql/sql-connector.ts')).postgresqlConnector,
  },
  mysql: {
    schemes: ['mysql', 'mariadb'],
    tlsSchemes: [],
    load: async () => (await import('./connectors/sql/sql-connector.ts')).mysqlConnector,
  },
  rocketmq: {
    schemes: ['rocketmq', 'rocketmq-namesrv'],
    tlsSchemes: [],
    load: async () => (await import('./connectors/rocketmq/rocketmq-connector.ts')).rocketmqConnector,
  },
  jetstream: {
    schemes: ['nats'],
    tlsSchemes: [],
    load: async () => (await import('./connectors/jetstream-connector.ts')).jetstreamConnector,
  },
  redis: {
    schemes: ['redis'],
    tlsSchemes: ['rediss'],
    load: async () => (await import('./connectors/redis-connector.ts')).redisConnector,
  },
};
