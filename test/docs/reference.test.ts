/** The tables of the reference against the code that they are about. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { isErrorCode, mayHaveRun } from '../../src/base/errors.ts';
import * as busMethodFields from '../../src/cluster/bus/method-fields.ts';
import { callOptions, invokeOptions, registerOptions, streamOptions } from '../../src/cluster/rpc/call-fields.ts';
import { clientOptions, waitOptions } from '../../src/cluster/rpc/rpc-options.ts';
import { serverOptions } from '../../src/node/connect-rsocket.ts';

/** Options whose every name must stand in a document, in back quotes. */
const documented: readonly (readonly [string, string, string])[] = [
  ['src/features/broker/mqtt-broker.ts', 'MqttBroker', 'docs/reference/mqtt-broker.md'],
  ['src/features/broker/access.ts', 'BrokerRights', 'docs/reference/mqtt-broker.md'],
  ['src/features/devices/api/gateway.ts', 'NodeGateway', 'docs/reference/devices.md'],
  ['src/features/rules/api.ts', 'RuleExtensions', 'docs/reference/rules.md'],
  ['src/features/rules/node-rules.ts', 'NodeRules', 'docs/reference/rules.md'],
  ['src/cluster/rpc/service-types.ts', 'CallContext', 'docs/reference/rpc.md'],
  ['src/cluster/rpc/contract.ts', 'MethodOptions', 'docs/reference/rpc.md'],
  ['src/cluster/bus/api.ts', 'BusApi', 'docs/reference/bus.md'],
  ['src/cluster/bus/api.ts', 'Receipt', 'docs/reference/bus.md'],
  ['src/cluster/bus/api.ts', 'ConfirmReport', 'docs/reference/bus.md'],
  ['src/cluster/bus/method-fields.ts', 'OnlyValues', 'docs/reference/bus.md'],
  ['src/cluster/bus/api.ts', 'BusSubscription', 'docs/reference/bus.md'],
  ['src/cluster/bus/event-bus.ts', 'EventBus', 'docs/reference/bus.md'],
  ['src/cluster/bus/event-bus.ts', 'EventBusOptions', 'docs/reference/bus.md'],
  ['src/cluster/bus/event-bus.ts', 'PublishFromReport', 'docs/reference/bus.md'],
  ['src/cluster/bus/hooks.ts', 'BusHooks', 'docs/reference/bus.md'],
];

const methodFields = [
  ['docs/reference/bus.md', Object.values(busMethodFields)],
  [
    'docs/reference/rpc.md',
    [callOptions, streamOptions, invokeOptions, registerOptions, clientOptions, waitOptions, serverOptions],
  ],
] as const;

describe('the reference', () => {
  it('agrees with mayHaveRun for each RPC error code', () => {
    const rows = rowsOf('docs/reference/rpc.md');
    assert.ok(rows.length > 10);
    for (const { code, ran } of rows) {
      assert.ok(isErrorCode(code), code);
      assert.equal(!ran.startsWith('no'), mayHaveRun(code), `${code} ran: ${ran}`);
    }
  });

  for (const [document, declared] of methodFields) {
    it(`names every option of the methods in ${document}`, () => {
      const text = readFileSync(document, 'utf8');
      const words = new Set([...text.matchAll(/`([^`\n]+)`/g)].flatMap(([, code = '']) => code.split(/\W+/)));
      const names = declared.flatMap((one) => (typeof one === 'number' ? [] : Object.keys(one.shape)));
      assert.ok(names.includes('timeoutMs'));
      // `holdItems` is internal.
      assert.deepEqual(
        names.filter((name) => name !== 'holdItems' && !words.has(name.replace(/Ms$/, ''))),
        [],
      );
    });
  }

  for (const [source, name, document] of documented) {
    it(`names every member of ${name} in ${document}`, () => {
      const words = new Set(
        [...readFileSync(document, 'utf8').matchAll(/`([^`\n]+)`/g)].flatMap(([, text = '']) => text.split(/\W+/)),
      );
      const members = membersOf(source, name);
      assert.ok(members.length > 0, `${name} was found`);
      assert.deepEqual(
        members.filter((member) => !words.has(member)),
        [],
      );
    });
  }
});

/** Rows that begin with a code; the second cell says whether it ran. */
function rowsOf(document: string): { readonly code: string; readonly ran: string }[] {
  const text = readFileSync(document, 'utf8');
  const table = text.slice(text.search(/^\| code \|/m)).split('\n\n')[0] ?? '';
  return [...table.matchAll(/^\| `([a-z-]+)` \| ([^|]+?) \|/gm)].map(([, code = '', ran = '']) => ({ code, ran }));
}

function membersOf(source: string, name: string): string[] {
  const text = readFileSync(source, 'utf8');
  const body = new RegExp(`export interface ${name}\\b[^{]*\\{([^]*?)\\n\\}`).exec(text)?.[1] ?? '';
  return [...body.matchAll(/^ {2}(?:readonly )?(\w+)\??[:(]/gm)].map(([, member = '']) => member);
}
