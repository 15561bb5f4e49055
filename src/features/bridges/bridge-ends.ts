import type { ConnectorEntry } from './file/read-bridge.js';
import { mqttConnector } from './mqtt/mqtt-end.js';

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
    load: async () => (await import('./ends/kafka/kafka-end.js')).kafkaConnector,
  },
  http: {
    schemes: ['http'],
    tlsSchemes: ['https'],
    load: async () => (await import('./ends/http/http-end.js')).httpConnector,
  },
  postgresql: {
    schemes: ['postgresql', 'postgres'],
    tlsSchemes: [],
    load: async () => (await import('./ends/sql/sql-end.js')).postgresqlConnector,
  },
  mysql: {
    schemes: ['mysql', 'mariadb'],
    tlsSchemes: [],
    load: async () => (await import('./ends/sql/sql-end.js')).mysqlConnector,
  },
  rocketmq: {
    schemes: ['rocketmq', 'rocketmq-namesrv'],
    tlsSchemes: [],
    load: async () => (await import('./ends/rocketmq/rocketmq-ends.js')).rocketmqConnector,
  },
  jetstream: {
    schemes: ['nats'],
    tlsSchemes: [],
    load: async () => (await import('./ends/jetstream-end.js')).jetstreamConnector,
  },
  redis: {
    schemes: ['redis'],
    tlsSchemes: ['rediss'],
    load: async () => (await import('./ends/redis-end.js')).redisConnector,
  },
};
