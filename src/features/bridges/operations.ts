/**
 * Declares the operations on bridges. Each operation is a method of the built-in service (`wire`), and may have an HTTP
 * endpoint and a CLI command. `right` is the permission that it requires.
 */

import { call } from '../../cluster/rpc/contract.ts';
import { fields } from '../../config/kinds.ts';
import { ClusterError } from '../../base/errors.ts';
import { defineCommand, defineGroup } from '../../host/commands/command.ts';
import { required } from '../../host/operations/inputs.ts';
import { defineOperation } from '../../host/operations/operation.ts';
import { eachPage, page } from '../../host/operations/paging.ts';
import { contractOf, defineWire, idempotent } from '../../host/operations/wire.ts';
import { test } from '../../state/resources/api/resource-changes.ts';
import type { BridgeInfo, BridgePage } from './api.ts';
import { bridgeToLine, bridgeToLines, testToLine } from './commands/bridge-lines.ts';

/** The error if no node offers the service. */
const absent = { code: 'not-found', text: 'no node runs a bridge; add one with scalebus apply' } as const;
const service = { name: 'scalebus.bridges', version: '1.0.0', absent } as const;
const list = defineWire(service, 'list', call<BridgePage, readonly BridgeInfo[]>(idempotent));
const singleBridge = {
  input: fields({ name: required('the bridge') }),
  // Converts the input to the argument of the method, which is only the name.
  toMethodInput: ({ name }: { readonly name: string }) => name,
};
const bridgeChange = {
  ...singleBridge,
  right: ['manage', 'bridges'],
  audit: ['name'],
  recorded: { isBare: true },
} as const;

/** The operations on bridges, for the command line and the HTTP API. */
export const operations = [
  defineGroup('bridge', 'inspect and control bridges to other systems'),
  defineOperation({
    summary: 'list the bridges with their counters and servers',
    input: fields(page),
    wire: list,
    http: 'GET /api/bridges',
    right: ['view', 'bridges'],
    commands: ['bridge ls'],
  }),
  defineCommand({
    usage: 'bridge ls',
    summary: 'list the bridges with their counters',
    run: async ({ call: callMethod, nodesOf, print, hint }) => {
      if ((await nodesOf(service)).length === 0) return hint(absent.text);
      const limit = 100;
      const pages = eachPage(async (after) => {
        const rows = await callMethod(list, { after, limit });
        if (after === '' && rows.length === 0) hint(absent.text);
        return { rows, next: rows[limit - 1]?.name };
      });
      for await (const { rows } of pages) for (const info of rows) print(info, bridgeToLine(info));
      return undefined;
    },
  }),
  defineOperation({
    ...singleBridge,
    summary: 'show the counters, parts and servers of a bridge',
    wire: defineWire(service, 'info', call<string, BridgeInfo>(idempotent)),
    http: 'GET /api/bridges/info',
    right: ['view', 'bridges'],
    cli: { usage: 'bridge info <name>', lines: bridgeToLines },
  }),
  defineCommand({
    usage: 'bridge test <file>',
    summary: 'test the connection to each server of the bridges in a file, without writing anything',
    run: async ({ call: callMethod, print, readEnv: variable, timeoutMs }, { file }) => {
      const { readResourceFiles } = await import('../../state/resources/api/resource-files.ts');
      const sources = await readResourceFiles([file], variable('SCALEBUS_CODE_KEY'));
      const results = await callMethod(test, sources, { timeoutMs: Math.max(timeoutMs, 30_000) });
      for (const result of results) print(result, testToLine(result));
      const failed = results.filter(({ isReached }) => !isReached).length;
      if (failed > 0) throw new ClusterError('remote', `${failed} of ${results.length} servers have failed the test`);
    },
  }),
  defineOperation({
    ...bridgeChange,
    summary: 'disconnect a bridge; its queue keeps filling',
    wire: defineWire(service, 'pause', call<string>(idempotent)),
    http: 'POST /api/bridges/pause',
    cli: {
      usage: 'bridge pause <name>',
      show: ({ print }, _done, { name }) => print({ name, paused: true }, `bridge ${name} is paused`),
    },
  }),
  defineOperation({
    ...bridgeChange,
    summary: 'reconnect a paused bridge',
    wire: defineWire(service, 'resume', call<string>(idempotent)),
    http: 'POST /api/bridges/resume',
    cli: {
      usage: 'bridge resume <name>',
      show: ({ print }, _done, { name }) => print({ name, paused: false }, `bridge ${name} is resumed`),
    },
  }),
  defineOperation({
    ...bridgeChange,
    summary: 'retry the dead letters of a bridge',
    wire: defineWire(service, 'replay', call<string, number>()),
    http: 'POST /api/bridges/replay',
    cli: {
      usage: 'bridge replay <name>',
      show: ({ print }, replayed, { name }) => print({ name, replayed }, `dead letters replayed: ${replayed}`),
    },
  }),
  defineOperation({
    ...bridgeChange,
    summary: 'move the oldest failing message of a bridge to the dead letters',
    wire: defineWire(service, 'skip', call<string, number>()),
    http: 'POST /api/bridges/skip',
    cli: {
      usage: 'bridge skip <name>',
      show: ({ print }, skipped, { name }) =>
        print(
          { name, skipped },
          skipped > 0
            ? `messages skipped: ${skipped}`
            : 'no failed message waits; if one is in flight, pause the bridge first',
        ),
    },
  }),
];

/** The service of every node that uses bridges. Any instance responds for the whole cluster. */
export const bridgesContract = contractOf(service, operations);
