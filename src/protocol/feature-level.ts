/**
 * The feature level of this release. A feature that writes something an older node would not understand has a level of
 * its own, numbered in the order of building; the first release is level 0. A cluster raises its level when such a
 * feature is first used, and refuses it while a member is too old.
 */
export const FEATURE_LEVEL = 11;
