"""What an access key may see and do (docs/design/access.md). Pure. Whatever no rule allows is denied.

calls.py        which role each API call needs
ownership.py    which stack an object or a name belongs to
reads.py        what a key sees of each kind of object
values.py       what the role `view` does not see
writes.py       the one check of a key's transactions
privileges.py   what a grant can allow beyond the role
advice.py       how to do without each privilege, and what its grant exposes
fields.py       each field of a spec, classified; it uses the checks of the next files
labels.py       each label, classified
host.py         what a spec takes from its host
references.py   what a spec takes from other stacks
borrowing.py    what the leader must not do to a volume for a stack that only borrows it
shared_names.py which names two stacks would share on a network
images.py       which images a key may use
previews.py     what a preview may have, whoever deploys it
"""
