import json

from django.http import HttpRequest, JsonResponse
from django.urls import path

from notes.models import Note


def notes(request: HttpRequest) -> JsonResponse:
    if request.method == "POST":
        Note.objects.create(text=json.loads(request.body)["text"])
    return JsonResponse(dict(Note.objects.values_list("text", "digest")))


urlpatterns = [path("notes", notes)]
