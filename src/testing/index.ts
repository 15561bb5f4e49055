/**
 * `scalebus/testing`: tools for tests of programs and of other implementations of the interfaces. Whole nodes on a
 * simulated clock, networks in memory, and a conformance suite for each interface.
 */
export { MemoryNetwork } from '../io/transport/memory-network.ts';
export type { NetworkConditions } from '../io/transport/network-conditions.ts';
export { type BridgeEndFixture, checkBridgeEnd } from './conformance/bridge-connector.ts';
export { checkCodec, checkLaneCodec, type CodecRange } from './conformance/codec.ts';
export { checkConnections, type ConnectionsFixture } from './conformance/connections.ts';
export { checkDatagrams, type DatagramsFixture } from './conformance/datagrams.ts';
export { checkDeviceProtocol, type DeviceProtocolFixture } from './conformance/device-protocol.ts';
export type { LinksFixture } from './conformance/link-pair.ts';
export { checkLinks } from './conformance/links.ts';
export { checkLogs, type LogsFixture } from './conformance/log.ts';
export { checkStateStore, type StateStoreFixture } from './conformance/state-store.ts';
export { checkMembership, type MembershipFixture } from './conformance/membership.ts';
export { checkNetworkComponent, type NetworkComponentFixture } from './conformance/network-component.ts';
export { checkPlacement, type PlacementFixture } from './conformance/placement.ts';
export { checkRpc } from './conformance/rpc.ts';
export type { RpcFixture } from './conformance/rpc-fixture.ts';
export { checkRuleNode, type RuleNodeFixture } from './conformance/rule-node.ts';
export { checkSessionOwner, type SessionOwnerFixture } from './conformance/session-owner.ts';
export { checkSessions } from './conformance/sessions.ts';
export { type SimulatedTime, simulatedWaiter, type TestRunner, type Waiter } from './conformance/suite.ts';
export { type Explored, exploreFaults, type ExploreOptions } from './explore/explore-faults.ts';
export type { FaultKind } from './explore/plan.ts';
export type { External, ProgramTest, SimWorld } from './explore/program-test.ts';
export { recordEffects, type RecordedCall, type Recorder } from './recorder.ts';
export { SinglePlacement } from './single-placement.ts';
export { checkRegistry } from './conformance/registry.ts';
export { checkLinearizable, type HistoryCall, type SequentialModel } from './linearizability.ts';
export type { RegistryFault, RegistryFixture } from './conformance/registry-fixture.ts';
export { MemoryRegistry } from './memory-registry.ts';
export { SimCluster } from './sim-cluster.ts';
export { type SimMachine, SimNetwork } from './sim-network.ts';
export { type EdgeFaults, type FaultCounts, quietEdge, SimFaults } from './sim-network-faults.ts';
export type { SimOutcome, SimScenario } from './sim-scenario.ts';
export { simScenarios } from './sim-scenarios.ts';
export { type DiskFaults, SimDisk } from './sim-disk.ts';
export { Simulator, type SimulatorOptions } from './simulator.ts';
export { SimHost, type SimHostOptions, type StallPhase } from './simulator-host.ts';
export { checkResourceKind, type ResourceKindFixture } from './conformance/resource-kind.ts';
