/** The sections of long option tables, by the name of the declaration. A nested option belongs to the section of its parent. */
const sections: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  mqttBrokerFields: {
    'Listener options': 'listen tls',
    'Authentication options': 'logins allowAnonymous authenticate authMethods insecure',
    'Authorization options': 'aclFile authorizer clientIds sharedGroups forbiddenWill',
    'Connection options':
      'clientsMax connectingMax connectTimeout packetMax connectMax bufferedMax topicAliasMax keepAliveMax idle',
    'Session options': 'sessionsMax assignClientIds sessionExpiryMax subscriptionsMax',
    'Queue options': 'inFlightMax queueMax queueBytesMax queueAgeMax queueQos0 whenFull',
    'Delivery options': 'qosMax payloadMax p2p publisherHeader sharedStrategy confirm resendMax',
    'Retained and delayed message options':
      'retainedMax retainedBytesMax retainAvailable delayed delayedMax delayedBytesMax',
    'Rate limit options': 'packetsPerSecondMax bytesPerSecondMax connectsPerMinuteMax quotas',
    'Cluster options': 'sessionCopies missingQueueMax restoreWait slots moveClients',
    'Monitoring options': 'logConnections sysPeriod sysClientEvents',
    'Device gateway options': 'devices',
  },
  ruleFields: {
    'General fields': 'name key placement strict',
    'Input fields': 'from at total timeZone each time late with',
    'Filter and mapping fields': 'where every select',
    'Window fields': 'window aggregate having',
    'Alarm fields': 'alarm escalate',
    'Output fields': 'to stream bridge set',
    'Command fields': 'command',
    'Call and HTTP fields': 'call http',
    'Notification fields': 'notify',
    'Control flow fields': 'steps parallel retry onFailure',
  },
  deliveryFields: {
    'Intake options': 'ack ackTimeout intake parts hopsMax',
    'Reconnect options': 'connectTimeout backoff backoffMax probe',
    'Sending options': 'sendTimeout batch rate retry',
    'Queue options': 'queue whenSplit',
  },
  connectorFields: {
    'Options of several connectors': 'clientId compression group start',
    'MQTT options': 'protoVer probeClientId cleanStart keepalive maxInflight noLocalV4 connProperties will',
    'HTTP options': 'format headers secret proxy healthPath',
    'Kafka options': 'sasl idempotent createTopics partitioner sessionTimeout decodedMax',
    'JetStream and RocketMQ options': 'credentials domain handshakeFirst namespace',
  },
  connectorForwardFields: {
    'Broker forward options': 'qos retain partition mode maxLength tag brokers ordered',
    'HTTP forward options': 'idField documentId tags time integers paths',
    'SQL forward options': 'table columns idColumn timeColumn valueColumn each upsert upsertTime createTable history',
  },
  receiverResource: {
    'General fields': 'routes groupWait groupInterval timeout tls',
    'Mail and webhook fields': 'mail webhook',
    'Chat fields': 'slack teams telegram dingtalk wecom',
  },
};

const unsplitRowsMax = 24;
const otherTitle = 'Other options';

/** Splits a long table into titled sections. A short table, or one without declared sections, stays in one piece. */
export function splitIntoSections<Row extends { readonly name: string }>(
  declaration: string,
  rows: readonly Row[],
): readonly (readonly [title: string, rows: readonly Row[]])[] {
  const declared = Object.entries((rows.length > unsplitRowsMax ? sections[declaration] : undefined) ?? {});
  const titleOf = ({ name }: Row): string =>
    declared.find(([, names]) => names.split(' ').includes(name.replace(/\..*/, '')))?.[0] ?? otherTitle;
  return [...declared.map(([title]) => title), otherTitle]
    .map((title) => [title, rows.filter((row) => titleOf(row) === title)] as const)
    .filter(([, own]) => own.length > 0);
}
