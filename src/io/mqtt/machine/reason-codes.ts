/** The reason codes of MQTT 5, section 2.4, that a broker sends. */
export const codes = {
  success: 0x00,
  noSubscribers: 0x10,
  noSubscription: 0x11,
  continueAuthentication: 0x18,
  authenticateAgain: 0x19,
  unspecified: 0x80,
  malformed: 0x81,
  protocolError: 0x82,
  implementation: 0x83,
  versionUnsupported: 0x84,
  clientIdInvalid: 0x85,
  badCredentials: 0x86,
  notAuthorized: 0x87,
  unavailable: 0x88,
  busy: 0x89,
  banned: 0x8a,
  stopping: 0x8b,
  authMethod: 0x8c,
  keepAlive: 0x8d,
  takenOver: 0x8e,
  filterInvalid: 0x8f,
  topicInvalid: 0x90,
  packetIdInUse: 0x91,
  packetIdUnknown: 0x92,
  receiveMaximum: 0x93,
  topicAlias: 0x94,
  tooLarge: 0x95,
  rateTooHigh: 0x96,
  quota: 0x97,
  administrative: 0x98,
  payloadInvalid: 0x99,
  retainUnsupported: 0x9a,
  qosUnsupported: 0x9b,
  useAnotherServer: 0x9c,
  connectTime: 0xa0,
} as const;

/**
 * Maps an MQTT 5 reason code to an MQTT 3.1.1 CONNACK return code (3.2.2.3). Returns `undefined` if there is none, and
 * the connection is closed without a CONNACK.
 */
export function findReturnCode(code: number): number | undefined {
  if (code === codes.success) return 0;
  if (code === codes.versionUnsupported) return 1;
  if (code === codes.clientIdInvalid) return 2;
  if (code === codes.badCredentials) return 4;
  if (code === codes.notAuthorized || code === codes.banned || code === codes.authMethod) return 5;
  return unavailableCodes.has(code) ? 3 : undefined;
}

const unavailableCodes: ReadonlySet<number> = new Set([
  codes.unavailable,
  codes.busy,
  codes.stopping,
  codes.useAnotherServer,
  codes.quota,
  codes.unspecified,
]);
