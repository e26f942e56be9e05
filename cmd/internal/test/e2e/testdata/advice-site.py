# Django's administration site, and a page that shows the time.
import time
from wsgiref.simple_server import make_server

from django.conf import settings
from django.contrib import admin
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.urls import path
from django.utils import timezone

settings.configure(
    SECRET_KEY="of a test", ALLOWED_HOSTS=["*"], ROOT_URLCONF=__name__, STATIC_URL="/static/", TIME_ZONE="UTC", USE_I18N=False,
    INSTALLED_APPS=["django.contrib." + app for app in ("admin", "auth", "contenttypes", "sessions")],
    SESSION_ENGINE="django.contrib.sessions.backends.signed_cookies",
    MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware", "django.contrib.auth.middleware.AuthenticationMiddleware"],
    TEMPLATES=[{"BACKEND": "django.template.backends.django.DjangoTemplates", "APP_DIRS": True}],
)
application = get_wsgi_application()


def visit(request):
    time.sleep(0.1)  # so that the kernel has reseeded, as it has between two visitors
    return HttpResponse(f"<html><p>Welcome. It is {timezone.now():%Y-%m-%d %H:%M:%S.%f}.</p></html>")


urlpatterns = [path("admin/", admin.site.urls), path("visit", visit)]
make_server("127.0.0.1", 8001, application).serve_forever()
