import { codes } from '../../../io/mqtt/machine/reason-codes.js';

/** The reason codes of MQTT 5, section 2.4, by the words that logs and session owners use. */
export const reasonCodes = {
  malformed: codes.malformed,
  'protocol-error': codes.protocolError,
  'version-unsupported': codes.versionUnsupported,
  'client-id-invalid': codes.clientIdInvalid,
  'bad-credentials': codes.badCredentials,
  'not-authorized': codes.notAuthorized,
  unavailable: codes.unavailable,
  busy: codes.busy,
  'use-another-server': codes.useAnotherServer,
  stopping: codes.stopping,
  'auth-method': codes.authMethod,
  'keep-alive': codes.keepAlive,
  'taken-over': codes.takenOver,
  'filter-invalid': codes.filterInvalid,
  'topic-invalid': codes.topicInvalid,
  'receive-maximum': codes.receiveMaximum,
  'topic-alias': codes.topicAlias,
  'too-large': codes.tooLarge,
  quota: codes.quota,
  'payload-invalid': codes.payloadInvalid,
  'retain-unsupported': 0x9a,
  'qos-unsupported': 0x9b,
  'shared-unsupported': 0x9e,
  'identifier-unsupported': 0xa1,
};

/** Whether a reason ends by itself. It must not be told in a CONNACK: many clients never connect again after a refusal. */
export function isPassing(code: number): boolean {
  return code === codes.unavailable || code === codes.busy;
}

/** Why the gateway refuses a request or closes a connection. */
export type MqttReason = keyof typeof reasonCodes;
