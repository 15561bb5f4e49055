import { call } from '../../../cluster/rpc/contract.ts';
import { fields } from '../../../config/kinds.ts';
import { ClusterError } from '../../../base/errors.ts';
import { findOwnName } from '../../../base/tenant-names.ts';
import { defineCommand, defineGroup } from '../../../host/commands/command.ts';
import { nodesOf } from '../../../host/operations/call-nodes.ts';
import { required } from '../../../host/operations/inputs.ts';
import { defineOperation } from '../../../host/operations/operation.ts';
import { readName } from '../../../host/operations/tenant-call.ts';
import { contractOf, defineWire, idempotent } from '../../../host/operations/wire.ts';
import { receiverToLine } from '../commands/alarm-lines.ts';
import type { ReceiverInfo, ReceiverTest } from '../api/rule-state.ts';

const service = {
  name: 'scalebus.receivers',
  version: '1.0.0',
  absent: { code: 'not-found', text: 'the cluster has no receiver: apply a document of the kind receiver' },
} as const;
const list = defineWire(
  service,
  'list',
  call<{ readonly tenant?: string } | undefined, readonly ReceiverInfo[]>(idempotent),
);
const test = defineWire(service, 'test', call<{ readonly name: string }, ReceiverTest>());
/** Timeout of a receiver test. It exceeds the maximum `timeout` of a receiver. */
const testTimeoutMs = 30_000;

/**
 * The CLI and HTTP operations on receivers, the resources that send alarms to a mailbox, a webhook or a chat. In each
 * declaration, `right` is the required permission, `wire` the service method, and `tenants` translates the names for a
 * tenant's call. `handleHttp` handles an HTTP request, and `relay` calls the service method for a command that uses a
 * login.
 */
export const receiverOperations = [
  defineGroup('receiver', 'list and test the receivers of alarms'),
  defineOperation({
    summary: 'list the receivers with their waiting messages and failures',
    right: ['view', 'rules'],
    wire: list,
    tenants: {
      input: (_given, tenant) => ({ tenant }),
      output: (all, tenant) => all.flatMap((info) => toTenantLocal(info, tenant) ?? []),
    },
    http: 'GET /api/alarms/receivers',
    handleHttp: (_input, { node, invoke }) => (nodesOf(node.rpc, service).length > 0 ? invoke(list, {}) : []),
    relay: (_input, request) => request.call({}),
    commands: ['receiver ls'],
  }),
  defineCommand({
    usage: 'receiver ls',
    summary: 'list the receivers with their waiting messages and failures',
    run: async (work) => {
      const all = (await work.nodesOf(service)).length > 0 ? await work.call(list, {}) : [];
      for (const info of all) work.print(info, receiverToLine(info));
      if (all.length === 0) work.hint(service.absent.text);
    },
  }),
  defineOperation({
    summary: 'send a test message to a receiver',
    input: fields({ name: required('the receiver') }),
    right: ['manage', 'rules'],
    wire: test,
    tenants: { input: ({ name }, tenant) => ({ name: readName(tenant, name) }), output: toTenantLocal },
    http: 'POST /api/alarms/receivers/test',
    audit: ['name'],
    handleHttp: (input, { invoke }) => invoke(test, input, { timeoutMs: testTimeoutMs }),
    relay: (input, request) => request.call(input),
    commands: ['receiver test'],
  }),
  defineCommand({
    usage: 'receiver test <name>',
    summary: 'send a test message to a receiver; fail if it does not arrive',
    run: async ({ call: callService, print, timeoutMs }, { name }) => {
      const result = await callService(test, { name }, { timeoutMs: Math.max(timeoutMs, testTimeoutMs) });
      const { isSent, node, error = '' } = result;
      if (!isSent) throw new ClusterError('remote', `node ${node} has not reached ${name}: ${error}`);
      print(result, `node ${node} has sent a test message to ${name}`);
    },
  }),
];

/** The service that every node with a receiver registers. */
export const receiversContract = contractOf(service, receiverOperations);

function toTenantLocal<Named extends { readonly name: string }>(named: Named, tenant: string): Named | undefined {
  const name = findOwnName(tenant, named.name);
  return name === undefined ? undefined : { ...named, name };
}
