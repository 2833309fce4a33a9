"""Converts a folder of documents to the texts that their readers see.

The programs embed these modules and run them for ``tributary convert``, so that a node from a Debian package needs only the
libraries. They must therefore import nothing from the rest of the package.
"""
