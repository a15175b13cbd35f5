from clients.django import Django
from clients.isso import Isso
from clients.rabbitmq import RabbitMQ
from clients.wordpress import WordPress

PROJECTS = {project.name: project for project in (WordPress(), Django(), RabbitMQ(), Isso())}
