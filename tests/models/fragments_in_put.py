"""An explicit-state model of one blob that is uploaded as fragments (docs/erasure.md). It searches every interleaving.

    python3 fragments_in_put.py     the shortest way to a violation for each planted fault, then the design itself

Three voters use a 2+1 code. The upload has begun, and each fragment arrives at any later time or never. The leader
counts and proposes whenever it likes, and as often, so nothing rests on the sender, be it a voter or a gateway. Nodes
hear of the switch late, so it guards nothing either: seats are given up and assigned again at any time, also ahead of a
write that was proposed. One voter is replaced behind a barrier, and one voter loses its disk.

Checked in every state: any majority of the voters with disks can rebuild a referenced blob, and a coded blob has seats.
Checked at the end: a blob that can be rebuilt can still be committed, and become both fragments and copies.
Not modelled: Raft, joint consensus, splits, corruption, the arithmetic, and the steps within background coding.
"""
import sys
import time
from collections import defaultdict, deque, namedtuple
from itertools import combinations

FAULTS = {
    "put-on-majority": "a coded write is proposed when a majority has its fragments",
    "fallback-skipped": "an ordinary write counts fragments as copies",
    "seats-unchecked": "a coded write is admitted and applied whatever the seats and the barrier are",
    "late-fragment": "a fragment of the upload replaces a file that the node has already",
}

MAJORITY = 2
# Any other file is a fragment, written as its seat.
NOTHING, COPY = "nothing", "copy"
# The values of k. The last two also tell the kinds of writes apart.
UNREFERENCED, COPIES, CODED = 0, 1, 2
# The stages of the move, in which the newcomer succeeds the first node. By symmetry, that stands for any voter.
BEFORE, LEARNING, BARRIER, MOVED = range(4)
NEWCOMER = 3
OLD_VOTERS, NEW_VOTERS = (0, 1, 2), (1, 2, NEWCOMER)

# counted: it has confirmed its file in the current count. reported: it has all blobs up to the barrier.
Node = namedtuple("Node", "file counted reported dead", defaults=(NOTHING, False, False, False))
# seating: None without seats, or else by how much the seats are rotated against those of the upload.
Write = namedtuple("Write", "k seating")
# count: the write for which the leader is counting. proposed: the writes in the log that are not applied yet.
# decoding: the blob went back to copies, and the seats have not been given up since.
State = namedtuple("State", "nodes seating k count proposed move decoding")


def voters(s):
    return NEW_VOTERS if s.move == MOVED else OLD_VOTERS


def members(s):
    return range(len(s.nodes)) if s.move in (LEARNING, BARRIER) else voters(s)


def seat(at, seating):
    return (at + seating) % 3


def called_for(s, at):
    return seat(at, s.seating) if s.k == CODED else COPY


def rebuilds(files):
    files = set(files) - {NOTHING}
    return COPY in files or len(files) >= CODED


def with_node(s, at, **changes):
    return s._replace(nodes=s.nodes[:at] + (s.nodes[at]._replace(**changes),) + s.nodes[at + 1:])


def without_count(s):
    return s._replace(count=None, nodes=tuple(node._replace(counted=False) for node in s.nodes))


def at_stage(s, move):
    return s._replace(move=move, nodes=tuple(node._replace(reported=False) for node in s.nodes))


def meets_barrier(nodes):
    return NEWCOMER in nodes and len(set(nodes) & set(NEW_VOTERS)) >= MAJORITY


def node_steps(s, at, fault):
    node = s.nodes[at]
    # A follower that the receiver has dropped never takes this step, or takes it late.
    if at in OLD_VOTERS and (node.file == NOTHING or fault == "late-fragment"):
        yield f"node {at} syncs its fragment of the upload", with_node(s, at, file=seat(at, 0))
    if rebuilds(other.file for other in s.nodes):
        # A restore outlives its caller, so it may also end after the blob is referenced.
        if node.file != COPY:
            yield f"node {at} restores a copy", with_node(s, at, file=COPY)
        if s.k == CODED and node.file != called_for(s, at):
            yield f"node {at} encodes or repairs its fragment", with_node(s, at, file=called_for(s, at))
    if s.count and not node.counted:
        if s.count.k == CODED:
            confirms = at in voters(s) and node.file in (COPY, seat(at, s.count.seating))
        else:
            confirms = node.file == COPY or fault == "fallback-skipped" and node.file != NOTHING
        if confirms:
            yield f"node {at} is counted", with_node(s, at, counted=True)
    is_whole = s.k == UNREFERENCED or node.file in (COPY, called_for(s, at))
    if s.move == BARRIER and at in NEW_VOTERS and is_whole and not node.reported:
        yield f"node {at} reports for the barrier", with_node(s, at, reported=True)
    if at in voters(s) and not any(other.dead for other in s.nodes):
        yield f"node {at} loses its disk", with_node(s, at, file=NOTHING, dead=True)


def write_steps(s, fault):
    """The retries of a write have its request ID, so they change nothing once the blob is referenced."""
    if s.k != UNREFERENCED:
        return
    counted = [at for at, node in enumerate(s.nodes) if node.counted]
    votes = len(set(counted) & set(voters(s)))
    if not s.count:
        yield "the leader counts copies", s._replace(count=Write(COPIES, None))
        if s.seating is not None:
            yield "the leader counts fragments", s._replace(count=Write(CODED, s.seating))
    else:
        yield "the count is given up", without_count(s)
        after = without_count(s)._replace(proposed=s.proposed | {s.count})
        if s.count.k == COPIES and votes >= MAJORITY:
            resets = s.move == BARRIER and not meets_barrier(counted)
            yield "an ordinary write is proposed", at_stage(after, LEARNING) if resets else after
        is_settled = s.move in (BEFORE, MOVED) or fault == "seats-unchecked"
        if s.count.k == CODED and is_settled and votes >= (MAJORITY if fault == "put-on-majority" else 3):
            yield "a coded write is proposed", after
    for write in sorted(s.proposed, key=str):
        yield "a proposal is lost with its leader, or refused", s._replace(proposed=s.proposed - {write})
        if write.k == COPIES or write.seating == s.seating or fault == "seats-unchecked":
            yield f"the write is applied with k = {write.k}", without_count(s)._replace(k=write.k, proposed=frozenset())


def coding_steps(s):
    if s.move in (LEARNING, BARRIER):
        return
    only_copies = all(s.nodes[at].file == COPY for at in voters(s))
    if s.seating is None:
        for seating in 0, 1:
            yield f"seats are assigned, rotated by {seating}", s._replace(seating=seating)
    elif s.k == CODED:
        yield "the blob is decoded", s._replace(k=COPIES, decoding=True)
    else:
        # A write does not advance `changed`, so the voters' reports need only cover a blob that was decoded.
        if only_copies or not s.decoding:
            yield "the seats are given up", s._replace(seating=None, decoding=False)
        if only_copies and s.k == COPIES:
            yield "the blob is coded in the background", s._replace(k=CODED, decoding=False)


def move_steps(s):
    """A count is valid for one membership. The barrier and the new voters follow all earlier proposals in the log."""
    if s.move == BEFORE:
        yield "the newcomer becomes a learner", without_count(at_stage(s, LEARNING))
    elif s.move == LEARNING:
        yield "the move is cancelled", without_count(with_node(at_stage(s, BEFORE), NEWCOMER, file=NOTHING))
        if not s.proposed:
            yield "the barrier is committed", at_stage(s, BARRIER)
    elif s.move == BARRIER:
        yield "the leader changes", without_count(at_stage(s, LEARNING))
        if not s.proposed and meets_barrier([at for at, node in enumerate(s.nodes) if node.reported]):
            # The former voter deletes its file at once, which is worse than what a real node does.
            yield "the voters change", without_count(with_node(at_stage(s, MOVED), 0, file=NOTHING))


def steps(s, fault):
    yield from write_steps(s, fault)
    yield from coding_steps(s)
    yield from move_steps(s)
    for at in members(s):
        if not s.nodes[at].dead:
            yield from node_steps(s, at, fault)


def violation(s):
    if s.k == CODED and s.seating is None:
        return "the blob is coded in a shard without seats"
    files = [s.nodes[at].file for at in voters(s) if not s.nodes[at].dead]
    for some in combinations(files, MAJORITY) if s.k != UNREFERENCED else ():
        if not rebuilds(some):
            return f"a majority has only {list(some)}"
    return None


def stuck_state(states, sources):
    """A state from which a blob that can be rebuilt cannot reach one of its two final forms."""
    # Only the first node has a successor in this model.
    hopeful = [s for s in states if rebuilds(node.file for node in s.nodes) and not any(n.dead for n in s.nodes[1:])]
    for k in COPIES, CODED:
        todo = [s for s in states if s.k == k and all(s.nodes[at].file == called_for(s, at) for at in voters(s))]
        reaches = set(todo)
        while todo:
            new = set(sources[todo.pop()]) - reaches
            reaches |= new
            todo += new
        if stuck := next((s for s in hopeful if s not in reaches), None):
            return stuck
    return None


def search(fault):
    """Returns whether something is violated, and a description."""
    first = State((Node(),) * 4, 0, UNREFERENCED, None, frozenset(), BEFORE, False)
    seen, sources, todo = {first: None}, defaultdict(list), deque([first])
    while todo:
        s = todo.popleft()
        if found := violation(s):
            way = []
            while seen[s]:
                s, label = seen[s]
                way.insert(0, label)
            return True, f"{'; '.join(way)}\n    => {found}"
        for label, after in steps(s, fault):
            sources[after].append(s)
            if after not in seen:
                seen[after] = (s, label)
                todo.append(after)
    if stuck := stuck_state(seen, sources):
        return True, f"stuck in {stuck}"
    return False, f"holds in {len(seen)} states"


def main():
    passed = True
    for fault, what in [*FAULTS.items(), (None, "the design")]:
        violated, description = search(fault)
        passed &= violated == bool(fault)
        print(f"{fault or 'no fault'}: {what}\n    {description}", flush=True)
    print(f"{'passed' if passed else 'FAILED'} in {time.process_time():.0f} s")
    return 0 if passed else 1


if __name__ == "__main__":
    sys.exit(main())
