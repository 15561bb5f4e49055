import assert from 'node:assert/strict';
import type { NetworkInterfaceInfo } from 'node:os';
import { addressToText } from '../../../src/base/address.ts';
import { findPublicHost } from '../../../src/io/nodejs/public-host.ts';

describe('the address of a node that listens on every address', () => {
  const cases: readonly {
    readonly what: string;
    readonly interfaces: Readonly<Record<string, string>>;
    readonly seeds?: readonly string[];
    readonly routes?: Readonly<Record<string, string>>;
    readonly expected: string;
    readonly warned?: boolean;
  }[] = [
    { what: 'is loopback without a network', interfaces: { lo: '127.0.0.1' }, expected: '127.0.0.1' },
    { what: 'is the only one', interfaces: { lo: '127.0.0.1', docker0: '172.17.0.1' }, expected: '172.17.0.1' },
    {
      what: 'is not that of Docker, though it is listed first',
      interfaces: { docker0: '172.17.0.1', enx00: '10.20.0.5' },
      expected: '10.20.0.5',
    },
    {
      what: 'is not that of an adapter without DHCP',
      interfaces: { usb0: '169.254.10.1', eth0: '10.20.0.5' },
      expected: '10.20.0.5',
    },
    { what: 'is IPv4 if there is one', interfaces: { eth0: '2001:db8::1', eth1: '10.0.0.1' }, expected: '10.0.0.1' },
    {
      what: 'is the one from which the seeds are reached',
      interfaces: { eth0: '10.20.0.5', eth1: '192.168.7.2', docker0: '172.17.0.1' },
      seeds: ['env:SEEDS', 'dns:seeds.example:7700', '172.17.0.9:7700'],
      routes: { 'seeds.example:7700': '127.0.0.1', '172.17.0.9:7700': '172.17.0.1' },
      expected: '172.17.0.1',
    },
    {
      what: 'is the first of several equal ones, and the node says so',
      interfaces: { eth0: '10.20.0.5', eth1: '192.168.7.2' },
      seeds: ['10.9.9.9:7700'],
      expected: '10.20.0.5',
      warned: true,
    },
  ];
  for (const { what, interfaces, seeds = [], routes = {}, expected, warned = false } of cases) {
    it(what, async () => {
      const warnings: string[] = [];
      const found = await findPublicHost(seeds, {
        interfaces: () =>
          Object.fromEntries(Object.entries(interfaces).map(([name, address]) => [name, [toInfo(address)]])),
        findRoute: async (to) => routes[addressToText(to)],
        logger: { warn: (text) => void warnings.push(text) },
      });
      assert.equal(found, expected);
      assert.equal(warnings.length, warned ? 1 : 0);
    });
  }
});

function toInfo(address: string): NetworkInterfaceInfo {
  const common = { address, netmask: '', mac: '', internal: address === '127.0.0.1', cidr: null };
  return address.includes(':') ? { ...common, family: 'IPv6', scopeid: 0 } : { ...common, family: 'IPv4' };
}
