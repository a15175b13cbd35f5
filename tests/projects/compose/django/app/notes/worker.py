"""Computes the digest of each new note. It exits when it loses the database, and relies on being restarted."""

import hashlib
import time

import django
from django.apps import apps

django.setup()
while True:
    for note in apps.get_model("notes.Note").objects.filter(digest=None):
        note.digest = hashlib.sha256(note.text.encode()).hexdigest()
        note.save()
    time.sleep(0.5)
