"""Confines the trainer with Landlock and seccomp, as the libtorch trainer confines itself.

The parent process sends both trainers the same lists of system calls and system files. It adds the places that ``modules``
has reported, except those that would expose a home folder or a node's keys. File access is restricted before PyTorch is
imported, because Landlock does not restrict threads that exist already. System calls are filtered after the GPU is opened,
and before the first record arrives.
"""

from __future__ import annotations

import ctypes
import errno
import os
import platform
import struct
import sys
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

from ..protocol import Refusal

# From <linux/landlock.h>. The system calls have the same numbers on every architecture.
CREATE_RULESET, ADD_RULE, RESTRICT_SELF = 444, 445, 446
WRITE_FILE, READ_FILE, READ_DIR, TRUNCATE, IOCTL_DEV = 1 << 1, 1 << 2, 1 << 3, 1 << 14, 1 << 15
#: The number of file access rights that each version of Landlock knows; later versions know 16.
FILE_RIGHTS = {1: 13, 2: 14, 3: 15, 4: 15}
PR_SET_NO_NEW_PRIVS = 38

#: By machine: the number of the system call ``seccomp``, and the value of ``AUDIT_ARCH``.
ARCHITECTURES = {"x86_64": (317, 0xC000003E), "aarch64": (277, 0xC00000B7)}
# Classic BPF instructions, and the verdicts of <linux/seccomp.h>.
LOAD, JUMP_IF_EQUAL, JUMP_IF_AT_LEAST, RETURN = 0x20, 0x15, 0x35, 0x06
ALLOW, REFUSE, KILL = 0x7FFF0000, 0x00050000 | errno.EPERM, 0x80000000
#: System calls of the x32 ABI have numbers from here on, and would get around a list of ordinary numbers.
X32_CALLS = 0x40000000


def lock_files(confinement: Mapping[str, Any], assets: str | None) -> bool:
    """Limits file access to base models, libraries and GPU devices. Returns whether the kernel enforces that."""
    version = _call(CREATE_RULESET, None, 0, 1) if sys.platform == "linux" else -1
    if version < 1:
        return False
    if len(os.listdir("/proc/self/task")) > 1:
        raise Refusal("a thread was started before the sandbox: remove the .pth or sitecustomize file that starts it")
    handled = (1 << FILE_RIGHTS.get(version, 16)) - 1
    # Landlock also restricts TCP from ABI version 4, and abstract sockets and signals from version 6.
    attributes = struct.pack("QQQ", handled, 3 * (version >= 4), 3 * (version >= 6))
    ruleset = _checked(_call(CREATE_RULESET, attributes, len(attributes), 0))
    try:
        _allow(ruleset, [*map(Path, confinement["readable"]), *_model_files(assets)], READ_FILE | READ_DIR)
        _allow(ruleset, map(Path, confinement["devices"]), (READ_FILE | WRITE_FILE | TRUNCATE | IOCTL_DEV) & handled)
        _forbid_new_privileges()
        _checked(_call(RESTRICT_SELF, ruleset, 0))
    finally:
        os.close(ruleset)
    return True


def filter_calls(confinement: Mapping[str, Any]) -> bool:
    """Refuses the listed system calls in all threads. Returns whether the kernel enforces that."""
    if sys.platform != "linux" or platform.machine() not in ARCHITECTURES or not confinement["refused_calls"]:
        return False
    seccomp, architecture = ARCHITECTURES[platform.machine()]
    instructions = _filter(architecture, confinement["refused_calls"], confinement["own_calls"])
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *instruction) for instruction in instructions))
    _forbid_new_privileges()
    # SECCOMP_SET_MODE_FILTER with SECCOMP_FILTER_FLAG_TSYNC.
    return _call(seccomp, 1, 1, struct.pack("HP", len(instructions), ctypes.addressof(code))) == 0


def describe(files_are_locked: bool, calls_are_filtered: bool, uses_gpu: bool) -> str:
    """Describes the restrictions that are in force, for the node's log."""
    allowed = "base models, libraries and the GPU" if uses_gpu else "base models and libraries"
    files = f"file access limited to {allowed}" if files_are_locked else "file access limited only by user permissions"
    if calls_are_filtered:
        return f"no network, no other programs, {files}"
    if not files_are_locked and sys.platform == "linux":
        raise Refusal("neither Landlock nor seccomp is available, so the trainer cannot be confined: allow one of them")
    return f"{files}; network and other programs are not restricted"


def _model_files(assets: str | None) -> list[Path]:
    """The folder of base models, and the files that links in it point to."""
    if assets is None or not os.path.isdir(assets):
        return []
    return [Path(assets), *(path.resolve() for path in Path(assets).iterdir() if path.is_file())]


def _allow(ruleset: int, paths: Iterable[Path], rights: int) -> None:
    for path in paths:
        try:
            descriptor = os.open(path, os.O_PATH | os.O_CLOEXEC)
        except OSError:
            # The lists cover many systems, and each system has only some of the paths.
            continue
        try:
            allowed = rights if path.is_dir() else rights & ~READ_DIR
            _checked(_call(ADD_RULE, ruleset, 1, struct.pack("=Qi", allowed, descriptor), 0))
        finally:
            # A rule belongs to an inode, and /proc creates new inodes once the kernel has dropped the unused ones from
            # its cache, as it does when memory is short. An open descriptor keeps the inode in use.
            if not path.is_relative_to("/proc"):
                os.close(descriptor)


def _filter(architecture: int, refused: Sequence[int], own: Sequence[int]) -> list[tuple[int, int, int, int]]:
    """Instructions ``(code, skip if true, skip if false, value)`` over ``struct seccomp_data``."""
    program = [(LOAD, 0, 0, 4), (JUMP_IF_EQUAL, 1, 0, architecture), (RETURN, 0, 0, KILL)]
    program += [(LOAD, 0, 0, 0), (JUMP_IF_AT_LEAST, 0, 1, X32_CALLS), (RETURN, 0, 0, REFUSE)]
    for call in refused:
        program += [(JUMP_IF_EQUAL, 0, 1, call), (RETURN, 0, 0, REFUSE)]
    for call in own:
        # The first argument is at offset 16, and must be 0 or this process's ID.
        program += [(JUMP_IF_EQUAL, 0, 5, call), (LOAD, 0, 0, 16), (JUMP_IF_EQUAL, 2, 0, 0)]
        program += [(JUMP_IF_EQUAL, 1, 0, os.getpid()), (RETURN, 0, 0, REFUSE), (RETURN, 0, 0, ALLOW)]
    return [*program, (RETURN, 0, 0, ALLOW)]


def _forbid_new_privileges() -> None:
    _checked(ctypes.CDLL(None, use_errno=True).prctl(PR_SET_NO_NEW_PRIVS, *map(ctypes.c_ulong, (1, 0, 0, 0))))


def _call(number: int, *arguments: int | bytes | None) -> int:
    words = [ctypes.c_long(argument) if isinstance(argument, int) else argument for argument in (number, *arguments)]
    return int(ctypes.CDLL(None, use_errno=True).syscall(*words))


def _checked(result: int) -> int:
    if result < 0:
        raise Refusal(f"the kernel refuses the sandbox: {os.strerror(ctypes.get_errno())}")
    return result
