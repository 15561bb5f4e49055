import assert from 'node:assert/strict';
import { createConsole, type ClusterNode } from '../../../src/index.ts';
import { Client } from '../console/console-fixture.ts';
import { eventually } from '../process-fixture.ts';
import { httpCells, rights, toVisitor } from './account-ways.ts';
import { pem, type Site } from './site.ts';
import { Browser, oidcClient, TestProvider } from './test-provider.ts';
import { defineWay, type Way } from './way.ts';

/** A console with a provider. */
export interface OidcConsole {
  readonly provider: TestProvider;
  readonly url: string;
  /** Logs in at the provider, and gives the address at which the browser would come back. */
  begin(browser: Browser, user: string): Promise<string>;
}

/** The provider knows the console by another name, as behind a proxy. */
const outside = 'http://localhost:1/';

/** Starts a provider, and a console that uses it. */
export async function startOidc(node: ClusterNode, given: object): Promise<OidcConsole> {
  const provider = new TestProvider();
  await provider.listen();
  provider.serve(outside);
  const oidc = {
    roles: {},
    tls: { ca: pem('cluster-ca') },
    ...given,
    ...oidcClient,
    issuer: provider.issuer,
    url: outside,
  };
  const opened = createConsole(node, { listen: '127.0.0.1:0', oidc });
  await opened.start();
  const { url } = opened;
  const begin: OidcConsole['begin'] = async (browser, user) => {
    provider.user = user;
    return (await browser.visit(`${url}api/oidc-login`, 'oidc-callback')).next.replace(outside, url);
  };
  return { provider, url, begin };
}

function defineOidcWay(logIn: (opened: OidcConsole) => Promise<Record<string, string>>): Way {
  return defineWay({
    ...httpCells,
    enter: async (site: Site, name) => {
      await site.node.resources.apply([{ file: 'role.yaml', text: JSON.stringify({ kind: 'role', name, ...rights }) }]);
      await eventually('the role counts', () => site.node.parts.access.principalOfRoles(name, [name]).hasAny('view'));
      const opened = await startOidc(site.node, { roles: { staff: [name] } });
      site.onEnd(() => opened.provider.stop());
      return toVisitor(name, new Client(opened.url, await logIn(opened)));
    },
    revoke: async ({ name, client }, site) => {
      assert.equal(await client.status('members'), 200);
      await site.withinSecond(async () => {
        await site.node.resources.delete([`role/${name}`]);
        await eventually('the rights have ended', async () => (await client.status('members')) === 403);
      });
    },
  });
}

/** The rows of the users of a provider. */
export const oidcWays: Readonly<Record<string, Way>> = {
  session: defineOidcWay(async (opened) => {
    const browser = new Browser();
    await browser.visit(await opened.begin(browser, 'staff'), '/');
    return { cookie: browser.cookie };
  }),
  'access token': defineOidcWay(async ({ provider }) => ({
    authorization: `Bearer ${await provider.fetchToken('staff')}`,
  })),
};
