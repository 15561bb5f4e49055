/**
 * `scalebus/testing`: tools for tests of programs and extensions. Whole nodes on a simulated clock, a search for
 * faults, and a conformance suite for each interface that a program can implement.
 */
export { type BridgeEndFixture, checkBridgeEnd } from './conformance/bridge-connector.ts';
export { checkCodec } from './conformance/codec.ts';
export { checkDeviceProtocol, type DeviceProtocolFixture } from './conformance/device-protocol.ts';
export { checkLogs, type LogsFixture } from './conformance/log.ts';
export { checkStateStore, type StateStoreFixture } from './conformance/state-store.ts';
export { checkNetworkComponent, type NetworkComponentFixture } from './conformance/network-component.ts';
export { checkRuleNode, type RuleNodeFixture } from './conformance/rule-node.ts';
export type { TestRunner, Waiter } from './conformance/suite.ts';
export { type Explored, exploreFaults, type ExploreOptions } from './explore/explore-faults.ts';
export type { FaultKind } from './explore/plan.ts';
export type { External, ProgramTest, SimWorld } from './explore/program-test.ts';
export { checkRegistry } from './conformance/registry.ts';
export type { RegistryFixture } from './conformance/registry-fixture.ts';
export { MemoryRegistry } from './memory-registry.ts';
export { SimCluster } from './sim-cluster.ts';
export { checkResourceKind, type ResourceKindFixture } from './conformance/resource-kind.ts';
