"""The filter colod_split_entries: the VMs of a colod.yaml, each with its own text.

The text is not read as values and written again, because Ansible's YAML 1.1
would change some of them, such as a MAC address without quotes.
"""

from __future__ import annotations

import yaml


def _find(mapping, key):
    if not isinstance(mapping, yaml.MappingNode):
        return None
    return next((value for name, value in mapping.value if name.value == key), None)


def _cut(text, node):
    """Return the text of a list's item, as an item of a list at the left margin."""
    margin = node.start_mark.column
    first, *rest = text[node.start_mark.index:node.end_mark.index].splitlines()
    lines = ["- " + first]
    for line in rest:
        indent = len(line) - len(line.lstrip(" "))
        if indent >= margin or not line.lstrip().startswith("#"):  # such a comment is about what follows
            lines.append(("  " + line[min(indent, margin):]).rstrip(" ") if line.strip() else "")
    return "\n".join(lines).rstrip("\n") + "\n"


def colod_split_entries(text):
    """Return a list of {name, text}. It is None for a text that is no YAML."""
    text = str(text)
    try:
        pairs = _find(yaml.compose(text, Loader=yaml.SafeLoader), "pairs")
    except yaml.YAMLError:
        return None
    items = pairs.value if isinstance(pairs, yaml.SequenceNode) else []
    return [{"name": _find(item, "name").value, "text": _cut(text, item)} for item in items if _find(item, "name")]


class FilterModule:
    """What Ansible looks for."""

    def filters(self):
        """Return the filters by name."""
        return {"colod_split_entries": colod_split_entries}
