import type { VNode } from 'preact';
import type { Rows } from '../../src/host/operations/paging.ts';
import { address } from '../data/addresses.ts';
import { post, useApi } from '../data/api.ts';
import type { ViewProps } from '../data/cluster.ts';
import { compareNames, timeToText } from '../data/format.ts';
import { parameter } from '../data/routing.ts';
import { Badge, Card, Code, Show, Value } from '../ui/basics.tsx';
import { Action, Filter } from '../ui/forms.tsx';
import { Pages, Table } from '../ui/table.tsx';

/** The page of the MQTT broker's state: sessions, retained messages and the deny list. */
export function Sessions({ session }: ViewProps): VNode {
  const mayChange = session.manage.includes('clients');
  return (
    <>
      <Clients mayChange={mayChange} />
      <Retained mayChange={mayChange} />
      {session.tenant === undefined && session.modules.includes('mqtt-deny') && <Denied mayChange={mayChange} />}
    </>
  );
}

function Clients({ mayChange }: { mayChange: boolean }): VNode {
  const loaded = useApi(
    address('clients', { clientId: parameter('clientId'), after: parameter('after'), limit: 50 }),
    10_000,
  );
  return (
    <Card title="Sessions">
      <Filter fields={[{ name: 'clientId', label: 'Client id' }]} />
      <Show of={loaded}>
        {({ rows }) => (
          <Table
            name="Sessions"
            empty={
              parameter('clientId') === ''
                ? 'No client has a session. Connect one to the MQTT port of a node.'
                : 'No client has this id.'
            }
            rows={rows.toSorted((left, right) => compareNames(left.clientId, right.clientId))}
            keyOf={({ clientId }) => clientId}
            columns={[
              ['Client', ({ clientId }) => clientId],
              ['State', ({ connected }) => <Badge of={connected ? 'connected' : 'offline'} />],
              ['Node', ({ node }) => node],
              ['User', ({ user }) => user],
              ['Address', ({ remote }) => <Code of={remote} />],
              ['MQTT', ({ version }) => version],
              ['Subscriptions', ({ subscriptions }) => <Code of={subscriptions.join(' ')} />, 'wide'],
              ['Queued', ({ queued, inFlight }) => queued + inFlight, 'right'],
              mayChange && [
                'Actions',
                ({ clientId, connected }) => (
                  <>
                    {connected && (
                      <Action
                        label="Disconnect"
                        question={`This ends the connection of ${clientId}.`}
                        run={() => post('clients/kick', { clientId })}
                      />
                    )}
                    <Action
                      label="Delete"
                      isDangerous
                      question={`This deletes the subscriptions and queued messages of ${clientId}.`}
                      run={() => post('clients/end-session', { clientId })}
                    />
                  </>
                ),
                'right',
              ],
            ]}
          />
        )}
      </Show>
      <Pages next={findCursorRow(loaded.data)?.clientId} />
    </Card>
  );
}

function Retained({ mayChange }: { mayChange: boolean }): VNode {
  const loaded = useApi(
    address('retained', { filter: parameter('filter'), after: parameter('afterTopic'), limit: 50 }),
    0,
  );
  return (
    <Card title="Retained messages">
      <Filter fields={[{ name: 'filter', label: 'MQTT filter', hint: '#' }]} />
      <Show of={loaded}>
        {({ rows }) => (
          <Table
            name="Retained messages"
            rows={rows.toSorted((left, right) => compareNames(left.topic, right.topic))}
            keyOf={({ topic }) => topic}
            columns={[
              ['Topic', ({ topic }) => <Code of={topic} />],
              ['QoS', ({ qos }) => qos],
              [
                'Payload',
                ({ payload }) =>
                  payload === undefined ? (
                    'You may not read this topic.'
                  ) : (
                    <Value
                      isText
                      of={new TextDecoder().decode(Uint8Array.from(atob(payload.base64), (one) => one.charCodeAt(0)))}
                    />
                  ),
                'wide',
              ],
              mayChange && [
                'Actions',
                ({ topic }) => (
                  <Action
                    label="Delete"
                    isDangerous
                    question={`This deletes the retained message of ${topic}.`}
                    run={() => post('retained/remove', { filter: topic })}
                  />
                ),
                'right',
              ],
            ]}
          />
        )}
      </Show>
      <Pages by="afterTopic" next={findCursorRow(loaded.data)?.topic} />
    </Card>
  );
}

function Denied({ mayChange }: { mayChange: boolean }): VNode {
  const loaded = useApi(address('clients/denied'), 0);
  const fields = [
    { name: 'by', label: 'Kind', choices: ['client', 'user', 'address', 'client-pattern', 'user-pattern'] },
    { name: 'value', label: 'Value', isRequired: true },
    { name: 'reason', label: 'Reason' },
  ];
  return (
    <Card
      title="Deny list"
      tools={
        mayChange && (
          <Action
            label="Deny"
            isDangerous
            question="All nodes disconnect and refuse the clients that match."
            fields={fields}
            run={({ by, value = '', reason }) => post('clients/deny', { by, value, reason })}
          />
        )
      }
    >
      <Show of={loaded}>
        {(rows) => (
          <Table
            name="Deny list"
            rows={rows}
            columns={[
              ['Kind', ({ by }) => by],
              ['Value', ({ value }) => value],
              ['Until', ({ untilMs }) => timeToText(untilMs)],
              ['Reason', ({ reason }) => reason, 'wide'],
              mayChange && [
                'Actions',
                ({ by, value }) => (
                  <Action
                    label="Allow"
                    question={`${value} may connect again.`}
                    run={() => post('clients/allow', { by, value })}
                  />
                ),
                'right',
              ],
            ]}
          />
        )}
      </Show>
    </Card>
  );
}

/** Returns the last row as the cursor for the next page, or `undefined` if this is the last page. */
function findCursorRow<T>(page: Rows<T> | undefined): T | undefined {
  return page?.hasMore === true ? page.rows.at(-1) : undefined;
}
