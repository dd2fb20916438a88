/* Definitions that both models use. */

/* `spin -DREMOVED=SomeCondition` removes one condition from the rules. See checks.ts. */
mtype = { Nothing };
#ifndef REMOVED
#define REMOVED Nothing
#endif
#define without(condition) (REMOVED == condition)

/* A set of members has one bit for each of them. */
#define A 1
#define B 2
#define C 4
#define D 8
#define E 16
#define EVERYBODY ((1 << MEMBERS) - 1)
#define only(id) (1 << (id))
#define has(set, id) (((set) >> (id)) & 1)
#define size(set) (has(set, 0) + has(set, 1) + has(set, 2) + has(set, 3) + has(set, 4))
#define isMajority(set, all) (2 * size((set) & (all)) > size(all))
#define nameOf(id) ('A' + (id))

#define min(a, b) ((a) < (b) -> (a) : (b))
#define max(a, b) ((a) > (b) -> (a) : (b))

/* Each member is a process. `me` is its number, and `my` is its state. */
#define my member[me]

/* Each property has a variable, so that Spin prints its name when it is violated. */
hidden byte electionSafety, leaderCompleteness, stateMachineSafety, linearizability;

inline check(property, holds) {
  property = (holds);
  assert(property)
}
