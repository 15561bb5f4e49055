import assert from 'node:assert/strict';
import { createProgram } from '../../../src/cli/commands.ts';
import { KeptTerminal } from '../../cli/cli-fixture.ts';
import { Client } from '../console/console-fixture.ts';
import { eventually } from '../process-fixture.ts';
import { httpCells, rights, toVisitor } from './account-ways.ts';
import type { Site } from './site.ts';
import { defineWay, noEdge, paddings, quotas, tryEach, tryInOrder, type Way } from './way.ts';

const all = { publish: ['/**'], subscribe: ['/**'], request: ['/**'], call: ['*'], follow: ['*'], manage: ['*'] };
const names = ['own', 'other'];

function createToken(site: Site, name: string, own?: object): Promise<{ id: string; token: string }> {
  return site.console.as(name).json('tokens/create', { label: 'test', rights: own });
}

/** The row of a token with fewer rights than its maker. */
export const tokenWay: Way = defineWay({
  ...httpCells,
  enter: async (site, name) => {
    const { devices, publish, subscribe, request, call, follow, append, start, view, manage } = rights;
    const { work, consume, provide, join } = rights;
    await site.putAccount(name, { ...all, consume: ['*'], provide: ['*'], join: ['*'], devices, quotas });
    const { id, token } = await createToken(site, name, {
      publish,
      subscribe,
      request,
      call,
      follow,
      append,
      start,
      work,
      consume,
      provide,
      join,
      view,
      manage,
    });
    return { id, ...toVisitor(name, new Client(site.console.url, { authorization: `Bearer ${token}` })) };
  },
  revoke: async ({ id, name, client }, site) => {
    const live = await client.send('live?topic=/own/quiet');
    await site.withinSecond(async () => {
      await site.console.as(name).text('tokens/revoke', { id });
      assert.match(await live.text(), /the login has ended/);
      assert.equal(await client.status('members'), 401);
    });
  },
});

/** The row of the command line. Its token names every right, so the maker's rights are the limit. */
export const commandWay: Way = defineWay({
  enter: async (site, name) => {
    await site.putAccount(name, rights);
    const { token } = await createToken(site, name, all);
    const start = (...words: string[]): { terminal: KeptTerminal; end: Promise<number> } => {
      const terminal = new KeptTerminal();
      Object.assign(terminal.env, { SCALEBUS_TOKEN: token, SCALEBUS_NODE: site.console.url });
      site.onEnd(() => terminal.abort.abort());
      return { terminal, end: createProgram(terminal).run(words) };
    };
    const may = async (...words: string[]): Promise<boolean> => {
      const { terminal, end } = start(...words);
      if ((await end) === 0) return true;
      assert.match(terminal.notes.join(), /unauthorized|not-found|too-large/);
      return false;
    };
    return { name, start, may };
  },
  rights: {
    publish: ({ may }) => tryEach(names, (one) => may('pub', `/${one}/x`)),
    subscribe: async ({ start, may }, { node }) => {
      const { lines } = start('sub', '/own/exact').terminal;
      await eventually('an event arrives', () => {
        node.bus.publish('/own/exact', 1);
        return lines.length > 0;
      });
      return [true, await may('sub', '/other/exact')];
    },
    receive: ({ start }, { node }) => {
      const { lines } = start('sub', '/*/event').terminal;
      const got: string[] = [];
      return tryInOrder(
        ['/own/event', '/other/event'],
        (topic) => {
          got.push(...lines.flatMap((line) => /\/\w+\/event/.exec(line) ?? []));
          return node.bus.publish(topic, 1);
        },
        got,
      );
    },
    request: ({ may }) => tryEach(names, (one) => may('request', `/ask/${one}`)),
    call: ({ may }) => tryEach(names, (one) => may('call', one, 'who')),
    follow: ({ may }) => tryEach(names, (one) => may('stream', 'read', one, '--until-now')),
    append: ({ may }) => tryEach(names, (one) => may('stream', 'append', one, '1')),
    start: ({ name, may }) => tryEach(names, (one) => may('job', 'start', one, name)),
    view: async ({ may }) => [await may('members'), await may('stream', 'ls')],
    manage: async ({ may }) => [await may('device', 'put', 'boiler/b1'), await may('stream', 'remove', 'other')],
  },
  untried: { ...httpCells.untried, ...noEdge },
  scope: ({ may }) => tryEach(['boiler/b2', 'pump/p2'], (device) => may('device', 'put', device)),
  quota: ({ may }) => tryEach(paddings, (text) => may('pub', '/own/x', text)),
  revoke: async ({ name, start }, site) => {
    const { terminal, end } = start('sub', '/own/last');
    await eventually('an event arrives', () => {
      site.node.bus.publish('/own/last', 1);
      return terminal.lines.length > 0;
    });
    await site.withinSecond(async () => {
      await site.deleteAccount(name);
      assert.equal(await end, 5);
      assert.match(terminal.notes.join(), /the login has ended/);
    });
  },
});
