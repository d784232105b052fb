/**
 * The feature level of this release. A feature that writes something an older node would not understand has a level of
 * its own, numbered in the order of building; the first release is level 0. src/broker/feature-level.ts has the rules
 * by which the level of a cluster rises.
 */
export const FEATURE_LEVEL = 12;
