import type { EndEntry } from './file/read-bridge.js';
import { mqttEnd } from './mqtt/mqtt-end.js';

/**
 * The built-in connectors, by the field `type`. Without that field, the first connector that has the URL scheme is
 * used.
 */
export const bridgeEnds: Readonly<Record<string, EndEntry>> = {
  mqtt: {
    schemes: ['tcp', 'mqtt', 'mqtt-tcp'],
    tlsSchemes: ['ssl', 'tls', 'mqtts', 'tls+mqtt-tcp'],
    load: () => Promise.resolve(mqttEnd),
  },
  kafka: {
    schemes: ['kafka'],
    tlsSchemes: ['kafkas'],
    load: async () => (await import('./ends/kafka/kafka-end.js')).kafkaEnd,
  },
  http: {
    schemes: ['http'],
    tlsSchemes: ['https'],
    load: async () => (await import('./ends/http/http-end.js')).httpEnd,
  },
  postgresql: {
    schemes: ['postgresql', 'postgres'],
    tlsSchemes: [],
    load: async () => (await import('./ends/sql/sql-end.js')).postgresqlEnd,
  },
  mysql: {
    schemes: ['mysql', 'mariadb'],
    tlsSchemes: [],
    load: async () => (await import('./ends/sql/sql-end.js')).mysqlEnd,
  },
  rocketmq: {
    schemes: ['rocketmq', 'rocketmq-namesrv'],
    tlsSchemes: [],
    load: async () => (await import('./ends/rocketmq/rocketmq-ends.js')).rocketmqEnds,
  },
  jetstream: {
    schemes: ['nats'],
    tlsSchemes: [],
    load: async () => (await import('./ends/jetstream-end.js')).jetstreamEnd,
  },
  redis: {
    schemes: ['redis'],
    tlsSchemes: ['rediss'],
    load: async () => (await import('./ends/redis-end.js')).redisEnd,
  },
};
