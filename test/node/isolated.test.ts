import assert from 'node:assert/strict';
import { actionServicesOf } from '../../src/features/rules/cluster/action-services.ts';
import { hostOf } from '../../src/host/host-of.ts';
import { Plant, recordingKind } from '../state/resources/plant.ts';

describe('a node with the option isolated', () => {
  it('starts no listener resource, but starts other resources', async () => {
    const plant = await Plant.of({ a: { isolated: true }, b: {} });
    const calls = { a: [], b: [] };
    for (const [name, own] of Object.entries(calls)) {
      for (const stage of ['listener', 'work'] as const) {
        plant.node(name).resources.define(stage, recordingKind(own, { stage }));
      }
    }
    await plant.try('{ kind: listener, name: door, pin: 1 }', '{ kind: work, name: pump, pin: 2 }');
    assert.deepEqual(calls, { a: ['start pump 2'], b: ['start pump 2', 'start door 1'] });
  });

  it('refuses the HTTP requests and mails of rules', async () => {
    const plant = await Plant.of({ a: { isolated: true } });
    const host = hostOf(plant.node('a'));
    const services = actionServicesOf(host);
    const refusal = { code: 'unavailable', message: /option isolated/ };
    const request = { method: 'GET', url: 'no address', headers: {}, body: undefined, timeoutMs: 1000 };
    await assert.rejects(services.fetch(request, host.stopRequested), refusal);
    const login = { server: 'no address', user: undefined, password: undefined };
    const mail = { ...login, from: '', to: [], subject: '', text: '', id: undefined, timeoutMs: 1000 };
    await assert.rejects(services.sendMail(mail, host.stopRequested), refusal);
  });
});
