/** Why an MQTT server refuses a request or closes a connection. Each reason has a number in each protocol version. */
export type MqttReason =
  | 'malformed'
  | 'protocol-error'
  | 'version-unsupported'
  | 'client-id-invalid'
  | 'bad-credentials'
  | 'not-authorized'
  | 'unavailable'
  | 'busy'
  | 'use-another-server'
  | 'stopping'
  | 'auth-method'
  | 'keep-alive'
  | 'taken-over'
  | 'filter-invalid'
  | 'topic-invalid'
  | 'receive-maximum'
  | 'topic-alias'
  | 'too-large'
  | 'quota'
  | 'payload-invalid'
  | 'retain-unsupported'
  | 'qos-unsupported'
  | 'shared-unsupported'
  | 'identifier-unsupported';

/** The reason codes of MQTT 5, section 2.4. A reason has the same code in every packet. */
export const reasonCodes: Readonly<Record<MqttReason, number>> = {
  malformed: 0x81,
  'protocol-error': 0x82,
  'version-unsupported': 0x84,
  'client-id-invalid': 0x85,
  'bad-credentials': 0x86,
  'not-authorized': 0x87,
  unavailable: 0x88,
  busy: 0x89,
  'use-another-server': 0x9c,
  stopping: 0x8b,
  'auth-method': 0x8c,
  'keep-alive': 0x8d,
  'taken-over': 0x8e,
  'filter-invalid': 0x8f,
  'topic-invalid': 0x90,
  'receive-maximum': 0x93,
  'topic-alias': 0x94,
  'too-large': 0x95,
  quota: 0x97,
  'payload-invalid': 0x99,
  'retain-unsupported': 0x9a,
  'qos-unsupported': 0x9b,
  'shared-unsupported': 0x9e,
  'identifier-unsupported': 0xa1,
};

/** MQTT 5, 3.4.2.1: the message was accepted, but it has no subscribers. */
export const noSubscribersCode = 0x10;

/** MQTT 5, 3.11.3: the client did not have this subscription. */
export const noSubscriptionCode = 0x11;

/** MQTT 3.1.1, 3.9.3: the filter was refused. */
export const subscribeFailureCode = 0x80;

/**
 * The return code of CONNACK in MQTT 3.1.1, 3.2.2.3. It is `undefined` for reasons without a code: then the connection is only closed.
 */
export function findReturnCode(reason: MqttReason): number | undefined {
  if (reason === 'version-unsupported') return 1;
  if (reason === 'client-id-invalid') return 2;
  if (unavailableReasons.has(reason)) return 3;
  if (reason === 'bad-credentials') return 4;
  return reason === 'not-authorized' || reason === 'auth-method' ? 5 : undefined;
}

const unavailableReasons: ReadonlySet<MqttReason> = new Set<MqttReason>([
  'unavailable',
  'busy',
  'use-another-server',
  'quota',
  'stopping',
]);

/** MQTT 5, 3.7.2.1: there is no message with this packet identifier. */
export const noPacketCode = 0x92;
