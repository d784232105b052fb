/** `logdrive/testing`: a broker for the tests of applications. */
export {
  type AdvanceOptions,
  type IdleOptions,
  type TestBroker,
  type TestBrokerOptions,
  testBroker,
} from './test-broker.ts';
